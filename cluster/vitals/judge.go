package vitals

import (
	"fmt"
	"slices"
	"time"
)

// Resource is something in which a node can be slow.
type Resource int

// The resources. A lack of CPU time delays the others too, so it comes first.
const (
	CPU Resource = iota
	Disk
	Network
	resources
)

// String returns the name that the API and the metrics use.
func (r Resource) String() string { return [resources]string{"cpu", "disk", "network"}[r] }

var symptoms = [resources]string{"it waits %v for a CPU", "its disk takes %v for a write", "its network takes %v for a round trip"}

// Report is what a node tells the others. Zero stands for unknown.
type Report struct {
	Delays  [resources]int64  // medians in nanoseconds
	Devices [resources]uint64 // equal on nodes that share the resource
}

// Verdict says why a node is slow. It is zero if the node is not.
type Verdict struct {
	Resource string
	Reason   string // for operators
}

// Slow reports whether the node is slow.
func (v Verdict) Slow() bool { return v.Resource != "" }

const (
	// window is the number of samples kept. All but one must be bad for a verdict.
	window = 6
	// factor is how many times as long as another node's a delay must be, before the margin is added.
	factor = 3
	// A verdict ends after minProof good reviews in a row. Each relapse within maxProof reviews doubles
	// that, up to maxProof.
	minProof, maxProof = 15, 960
)

// samples are the latest delays of one resource, oldest first.
type samples []time.Duration

// rank returns the sample that i others are below, or 0 if there are too few.
func (s samples) rank(i int) time.Duration {
	if len(s) < window {
		return 0
	}
	sorted := [window]time.Duration(s)
	slices.Sort(sorted[:])
	return sorted[i]
}

func (s samples) low() time.Duration    { return s.rank(1) }
func (s samples) median() time.Duration { return s.rank(window / 2) }

// Judge holds a node's samples and its verdict on itself.
type Judge struct {
	// Margin is the least difference that counts.
	Margin time.Duration
	// Devices is Report.Devices.
	Devices [resources]uint64

	samples [resources]samples
	verdict Verdict
	proof   int // good reviews that end a verdict
	good    int // reviews in a row
}

// Add records a sample.
func (j *Judge) Add(r Resource, delay time.Duration) {
	s := j.samples[r]
	if len(s) == window {
		s = slices.Delete(s, 0, 1)
	}
	j.samples[r] = append(s, max(delay, 1))
}

// Report returns what the other nodes compare themselves with.
func (j *Judge) Report() Report {
	report := Report{Devices: j.Devices}
	for r, s := range j.samples {
		report.Delays[r] = int64(s.median())
	}
	return report
}

// Verdict returns the result of the last Review.
func (j *Judge) Verdict() Verdict { return j.verdict }

// Review compares this node with those that it hears, in a cluster with the given majority.
func (j *Judge) Review(others []Report, majority int) Verdict {
	if j.verdict.Slow() { // the loss of another node cures nothing
		majority = max(min(majority, len(others)), 1)
	}
	for r := range resources {
		quicker := j.quicker(r, others)
		if len(quicker) < majority {
			continue
		}
		if !j.verdict.Slow() {
			j.proof = min(max(2*j.proof, minProof), maxProof)
		}
		const precision = 100 * time.Microsecond
		j.good, j.verdict = 0, Verdict{r.String(), fmt.Sprintf(symptoms[r]+", against %v on other nodes",
			j.samples[r].median().Round(precision), max(slices.Max(quicker).Round(precision), precision))}
		return j.verdict
	}
	if j.good++; j.good >= j.proof {
		j.verdict = Verdict{}
	}
	if j.good >= j.proof+maxProof {
		j.proof = 0
	}
	return j.verdict
}

// quicker returns the delays of those others that are clearly quicker in r.
func (j *Judge) quicker(r Resource, others []Report) (delays []time.Duration) {
	own := j.samples[r].low()
	if j.verdict.Resource == r.String() { // a node near the limit keeps its verdict
		own = j.samples[r].median() * 3 / 2
	}
	if r == CPU {
		own -= j.Margin // a timer may wait for a time slice on any busy node
	} else {
		own -= 2 * j.samples[CPU].median() // the measurement has waited for a CPU too
	}
	for _, o := range others {
		delay, shared := time.Duration(o.Delays[r]), o.Devices[r] != 0 && o.Devices[r] == j.Devices[r]
		if delay > 0 && !shared && own > factor*delay+j.Margin {
			delays = append(delays, delay)
		}
	}
	return delays
}
