package simulation

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	startNodes = 3
	laneCount  = 3
	calmStart  = 2 * time.Second  // before the first event
	eventsEnd  = 18 * time.Second // no event is planned to begin later
)

// A scenario is what a seed chooses. It fixes the load and the faults.
type scenario struct {
	Seed uint64
	// Schedule, unless it is 0, fixes all other chance in a program that has the overlay.
	Schedule uint64           `json:",omitempty"`
	Lanes    map[string]parts // by virtual host
	Events   []event
	// Latency slows all disks and links between nodes, so that faults meet work in progress.
	Latency time.Duration
	// RoundTrip, unless it is 0, takes the place of Latency on the links between the nodes of a site.
	RoundTrip time.Duration `json:",omitempty"`
	Paging    bool          // queues keep few messages in memory
	// Values has the limits of the lanes. One that is missing has plainValues.
	Values map[string]values `json:",omitempty"`
	// Aimed lets sudden faults, moves and conversions wait for a settlement; see aim.go.
	Aimed bool `json:",omitempty"`
	// Hidden names a feature of a lane that the checker expects, but the broker is not told of.
	Hidden map[string]part `json:",omitempty"`
	// FarNodes is the size of the second cluster, and Distance the latency to it.
	FarNodes int           `json:",omitempty"`
	Distance time.Duration `json:",omitempty"`
	// IgnoreSickness keeps nodes from counting as slow.
	IgnoreSickness bool `json:",omitempty"`
	// RabbitMode gives all nodes the defaults of the image.
	RabbitMode bool `json:",omitempty"`
	// From is the release from which the clusters were upgraded, or 0 for new ones.
	From meta.Release `json:",omitempty"`
}

// An event is a fault or an operation.
type event struct {
	Part    part
	At, For time.Duration
	Node    int // modulo the number of members at that time
}

// random returns the source for one purpose, so that a reduced scenario keeps its other choices.
func (s scenario) random(purpose ...any) *rand.Rand {
	h := fnv.New64a()
	fmt.Fprint(h, purpose...)
	return rand.New(rand.NewPCG(s.Seed, h.Sum64()))
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func upTo(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(1+rng.Int64N(d.Milliseconds())) * time.Millisecond
}

// origins are the parts that say how the clusters were set up. They go with all others.
var origins = parts{rabbitMode, finishUpgrade}

// newScenario returns the scenario of a seed. Each lane has the features in focus, and a track with
// events in focus has only those.
func newScenario(seed uint64, focus parts) scenario {
	s := plainScenario(seed, without(without(focus, rabbitMode), finishUpgrade))
	if focus.has(finishUpgrade) || s.random(finishUpgrade).IntN(4) == 0 {
		s = s.upgraded()
	}
	if focus.has(rabbitMode) || s.random(rabbitMode).IntN(2) == 0 {
		s = s.inRabbitMode()
	}
	s.RoundTrip = s.randomRoundTrip()
	return s
}

// randomRoundTrip returns 0 for half of the seeds, and otherwise up to 100 ms.
func (s scenario) randomRoundTrip() time.Duration {
	rng := s.random("round trip")
	longest := pick[time.Duration](rng, 5, 30, 100, 100) * time.Millisecond
	if s.plans(sicknesses...) { // a healthy request must stay well below sickDelay
		longest = min(longest, 20*time.Millisecond)
	}
	return given(rng.IntN(2) == 0, upTo(rng, longest))
}

// linkDelay is how long a packet takes from one healthy node of a site to another.
func (s scenario) linkDelay() time.Duration { return cmp.Or(s.RoundTrip/2, s.Latency) }

// step is the longer of a packet's way and a write to a disk. A request takes some of each.
func (s scenario) step() time.Duration { return max(s.linkDelay(), s.Latency) }

// plainScenario is newScenario for new clusters with the defaults of plain brokerd.
func plainScenario(seed uint64, focus parts) scenario {
	if focus.has(standbyParts...) {
		return standbyScenario(seed, focus)
	}
	s := baseScenario(seed, focus).withPassingFaults(focus)
	if len(focus) == 0 {
		s = s.withTurn()
	}
	s.Aimed = s.random("aim").IntN(2) == 0
	if s.plans(powerCut, blackout) && s.Aimed {
		s.Events = append(s.Events, event{Part: lastWords})
	}
	return s
}

// baseScenario is plainScenario without a standby and without passing faults.
func baseScenario(seed uint64, focus parts) scenario {
	s := scenario{Seed: seed, Lanes: map[string]parts{}}
	rng := s.random()
	s.Latency, s.Paging = pick[time.Duration](rng, 0, 2, 10)*time.Millisecond, rng.IntN(2) == 0
	for i := range laneCount {
		l := randomLane(rng, focus.among(laneParts))
		l = l.maybeWith(recorded, 4, s.random(recorded, i))
		l = l.maybeWith(byteLimit, 3, s.random(byteLimit, i))
		s.Lanes[string(rune('a'+i))] = l.maybeWith(deliveryRate, 8, s.random(deliveryRate, i))
	}
	for _, track := range tracks {
		if focus.has(track...) {
			track = focus.among(track)
		} else if rng.IntN(5) == 0 { // fewer faults excuse less
			continue
		}
		for at := calmStart + upTo(rng, 6*time.Second); at < eventsEnd; {
			if i := slices.IndexFunc(s.Events, func(e event) bool { return e.At > at }); i >= 0 && rng.IntN(3) == 0 {
				at = s.Events[i].At + upTo(rng, 300*time.Millisecond) // in the middle of an operation or a failover
			}
			length := faultLength(rng)
			s.Events = append(s.Events, event{pick(rng, track...), at, length, rng.IntN(60)})
			at += length + upTo(rng, 6*time.Second)
		}
	}
	s.Events = slices.Concat(s.Events, s.placementEvents(focus), s.pauseEvents(focus), s.shortageEvents(focus), s.lastingEvents(focus),
		s.sicknessEvents(focus), s.secondEvents(focus))
	return s.withRandomValues()
}

// faultLength lies on either side of the timeouts for a leader, a node and a disk.
func faultLength(rng *rand.Rand) time.Duration {
	return pick(rng, 0, 0, 2*time.Second, 5*time.Second, 11*time.Second) + upTo(rng, pick(rng, 100*time.Millisecond, 3*time.Second))
}

func randomLane(rng *rand.Rand, l parts) parts {
	shuffled := func(ps parts) parts {
		ps = slices.Clone(ps)
		rng.Shuffle(len(ps), func(i, j int) { ps[i], ps[j] = ps[j], ps[i] })
		return ps
	}
	if len(l) == 0 {
		l = parts{pick(rng, slices.Concat(sinks, queues, queues, parts{stream, mqttSession})...)}
	}
	add := func(count int, from parts) {
		for _, p := range shuffled(from) {
			if count == 0 || l.has(p) {
				continue
			}
			if whole := append(slices.Clone(l), p).completed(shuffled); whole != nil {
				l, count = whole, count-1
			}
		}
	}
	add(2, publishers)
	add(2, consumers)
	add(1+rng.IntN(6), features)
	return l
}

// maybeWith adds p to one in so many of the lanes that can have it.
func (ps parts) maybeWith(p part, odds int, rng *rand.Rand) parts {
	if with := append(without(ps, p), p); with.valid() && rng.IntN(odds) == 0 {
		return with
	}
	return ps
}

func (s scenario) String() string {
	var b strings.Builder
	for _, name := range sorted(s.Lanes) {
		fmt.Fprintf(&b, "lane %s: %v\n", name, s.Lanes[name])
	}
	for _, e := range s.Events {
		fmt.Fprintf(&b, "%s at %v for %v; ", e.Part, e.At, e.For)
	}
	fmt.Fprintf(&b, "latency %v, round trip %v, paging %t, aimed %t", s.Latency, 2*s.linkDelay(), s.Paging, s.Aimed)
	if s.RabbitMode {
		b.WriteString(", RabbitMQ mode")
	}
	if s.From != 0 {
		fmt.Fprintf(&b, ", upgraded from %v", s.From)
	}
	if s.FarNodes > 0 {
		fmt.Fprintf(&b, ", a standby of %d at %v", s.FarNodes, s.Distance)
	}
	return b.String()
}

// removals returns, for each lane, event and feature of s, a function that takes it out of a copy of
// a scenario. The function reports false if it is gone already or if the rest needs it.
func (s scenario) removals() []func(*scenario) bool {
	var all []func(*scenario) bool
	for _, name := range sorted(s.Lanes) {
		all = append(all, func(s *scenario) bool { delete(s.Lanes, name); return true })
	}
	for _, e := range slices.Backward(s.Events) {
		all = append(all, func(s *scenario) bool { s.Events = without(s.Events, e); return e.Part != standby })
	}
	for _, name := range sorted(s.Lanes) {
		for _, p := range s.Lanes[name] {
			all = append(all, func(s *scenario) bool { s.Lanes[name] = without(s.Lanes[name], p); return s.Lanes[name].valid() })
		}
	}
	if s.RabbitMode {
		all = append(all, func(s *scenario) bool { s.RabbitMode = false; return !s.anyLaneHas(modeFeatures...) })
	}
	if s.RoundTrip != 0 {
		all = append(all, func(s *scenario) bool { s.RoundTrip = 0; return true })
	}
	if s.From != 0 {
		all = append(all, func(s *scenario) bool { s.From = 0; return !s.plans(finishUpgrade) })
	}
	return append(all, func(s *scenario) bool { s.Latency = 0; return true }, func(s *scenario) bool { s.Paging = false; return true })
}

func (s scenario) anyLaneHas(any ...part) bool {
	return slices.Concat(slices.Collect(maps.Values(s.Lanes))...).has(any...)
}

// reduced returns s without all that it does not need in order to fail.
func (s scenario) reduced(fails func(scenario) bool) scenario {
	for _, remove := range s.removals() {
		smaller := s
		smaller.Lanes = maps.Clone(s.Lanes)
		if remove(&smaller) && fails(smaller) {
			s = smaller
		}
	}
	return s
}

func without[S ~[]T, T comparable](list S, v T) S {
	return slices.DeleteFunc(slices.Clone(list), func(w T) bool { return w == v })
}

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
