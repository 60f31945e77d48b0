//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testproc"
)

// jobLine is what an application prints when its library has accepted a job, and when a handler
// has got it. The numbers of a flow ascend.
var jobLine = regexp.MustCompile(`(?m)^(sent|done) (\w+) (\d+)\n`)

// resumeLimit bounds the recovery of the applications, whose libraries back off up to two minutes.
const resumeLimit = 3 * time.Minute

// flow is one way in which an application sends itself jobs.
type flow struct {
	name    string
	process *testproc.Process
	// lossy marks a flow without confirms, acknowledgements or a lasting subscription. No broker
	// can keep its jobs when a connection breaks.
	lossy bool
}

// jobs returns the highest number so far, the highest that is done, and the jobs that are sent but
// not done, in ascending order.
func (f flow) jobs() (last, lastDone int, open []int) {
	done := map[int]bool{}
	for line := range strings.Lines(f.process.Log(0)) {
		verb, rest, _ := strings.Cut(line, " "+f.name+" ")
		number, err := strconv.Atoi(strings.TrimSpace(rest))
		switch {
		case err != nil:
		case verb == "sent":
			open, last = append(open, number), max(last, number)
		case verb == "done":
			done[number], lastDone = true, max(lastDone, number)
		}
	}
	return max(last, lastDone), lastDone, slices.DeleteFunc(open, func(n int) bool { return done[n] })
}

// resumption returns a check that the flow has done newer jobs than all so far, and lost none.
func (f flow) resumption() func() error {
	mark, _, _ := f.jobs()
	return func() error {
		switch last, lastDone, open := f.jobs(); {
		case lastDone <= mark+1: // one may have been in flight
			return fmt.Errorf("has not resumed: job %d is sent, and %d is done", last, lastDone)
		case !f.lossy && len(open) > 0 && open[0] <= mark+1:
			return fmt.Errorf("has lost jobs: %v", open)
		}
		return nil
	}
}

// applications are the running programs of TestApplications.
type applications struct {
	t     *testing.T
	flows map[string]flow
	// checks each note the present state, and return a function that passes after progress.
	checks map[string]func() func() error
}

func (a *applications) watch(application string, p *testproc.Process, safe []string, lossy ...string) {
	for _, name := range slices.Concat(safe, lossy) {
		f := flow{name, p, slices.Contains(lossy, name)}
		a.flows[application+"/"+name], a.checks[application+"/"+name] = f, f.resumption
	}
}

func (a *applications) await(event string) {
	a.t.Helper()
	a.awaitWithin(resumeLimit, event)
}

// awaitWithin waits until all checks pass. A check that fails is reported once, and then left out.
func (a *applications) awaitWithin(limit time.Duration, event string) {
	a.t.Helper()
	begin, waiting, slowest := time.Now(), map[string]func() error{}, ""
	for name, check := range a.checks {
		waiting[name] = check()
	}
	for len(waiting) > 0 {
		pauseFor(a.t.Context(), time.Second)
		maps.DeleteFunc(waiting, func(name string, check func() error) bool {
			if err := check(); err != nil {
				if time.Since(begin) < limit {
					return false
				}
				a.t.Errorf("after %s, %s %v", event, name, err)
				delete(a.checks, name)
			}
			slowest = name
			return true
		})
	}
	a.t.Logf("%s: waited %s, longest for %s", event, time.Since(begin).Round(time.Second), slowest)
}

// logLosses shows what the lossy flows have lost.
func (a *applications) logLosses() {
	for name, f := range a.flows {
		if _, lastDone, open := f.jobs(); f.lossy {
			lost, _ := slices.BinarySearch(open, lastDone)
			a.t.Logf("%s has lost %d of %d jobs", name, lost, lastDone)
		}
	}
}
