package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Violation is a contract that was not kept.
type Violation struct {
	Rule   string // "lost", "foreign", "duplicate", "unmarked", "again", "gap", "changed", "order", "single", "shared", "names", "lingering", "phantom", "interrupted" or "process"
	Detail string
}

func (v Violation) String() string { return v.Rule + ": " + v.Detail }

// Verdict is what the checker has to say of a history.
type Verdict struct {
	Violations []Violation
	Names      int      // that were checked
	Undecided  []string // names for which the search took too long
	Confirmed  int      // messages
	Consumed   int      // messages that were acknowledged at least once
	Excused    int      // confirmed messages that went with their queue, or with a process
}

// maxViolations bounds a verdict: one bug may break a rule for each message.
const maxViolations = 50

// DisturbedFor is how long after a fault of its links, or a pause, a node may not know the latest.
const DisturbedFor = 5 * time.Second

// lateFor is how long after a fault a node may still hand out what came over a link that is lost by
// then.
const lateFor = 2 * time.Second

// window is a time in which something is excused.
type window struct{ from, to int64 }

type checker struct {
	ops      []Op
	windows  [][]window          // when a node may not know the latest
	losses   []window            // when links were lost: by a fault of theirs, or with a process
	lates    []window            // when something may have come over a link that was lost
	drains   []*Op               // faults by which nodes sent their clients away
	ends     []*Op               // faults by which nodes ended, or left
	deaths   []int64             // when processes ended, at the latest
	wiped    bool                // a node has lost files, and with them messages of classic queues
	replaced bool                // a node has lost its disk, and its classic queues
	traits   map[string]*Traits  // by queue, of those that are not plain
	latest   map[string]int64    // when a client got its last message
	changes  map[string][]window // of bindings; nil until it is needed
	retyped  map[string][]window // when a queue was given another type
	verdict  Verdict
}

// Check judges a history of a cluster with that many nodes. Operations of one client must be in
// their order.
func Check(ops []Op, nodes int) Verdict {
	c := newChecker(ops, nodes)
	c.checkProcesses()
	c.checkMessages()
	c.checkStreams()
	c.checkMQTT()
	c.checkInterrupts()
	if !c.replaced {
		c.checkNames()
	}
	return c.verdict
}

func newChecker(ops []Op, nodes int) *checker {
	c := &checker{ops: ops, windows: make([][]window, nodes), traits: map[string]*Traits{}, latest: map[string]int64{}, retyped: map[string][]window{}}
	for i := range ops {
		op := &ops[i]
		if op.Kind == DeclareQueue && op.Traits != nil {
			c.traits[op.Name] = op.Traits
		}
		if op.Kind == ConvertQueue {
			w := window{op.Start, op.End}
			if op.Outcome != OK { // it may happen yet
				w.to += int64(lateFor)
			}
			c.retyped[op.Name] = append(c.retyped[op.Name], w)
		}
		if op.Kind == FaultDone && op.Fault != nil {
			c.wiped = c.wiped || op.Fault.Kind.destroys()
			c.replaced = c.replaced || op.Fault.Kind == Wipe
			if op.Fault.Kind.dismisses() {
				c.drains = append(c.drains, op)
			}
			if op.Fault.Kind.track() == processes && op.Fault.Kind != Pause || op.Fault.Kind == Drain {
				c.ends = append(c.ends, op)
			}
			if op.Fault.Kind.track() == processes && op.Fault.Kind != Pause && op.Fault.Kind != Freeze {
				c.deaths = append(c.deaths, op.End)
			}
			if op.Fault.Kind.track() != upkeep {
				c.losses = append(c.losses, window{op.Start, op.End + int64(DisturbedFor)})
				last := op.End
				if op.Fault.Kind.sudden() {
					last = max(op.Start, op.Struck)
				}
				c.lates = append(c.lates, window{op.Start, last + int64(lateFor)})
			}
			for _, n := range op.Fault.disturbed(nodes) {
				c.windows[n] = append(c.windows[n], window{op.Start, op.End + int64(DisturbedFor)})
			}
		}
	}
	return c
}

// lostLinks says whether links may have been lost in that time.
func (c *checker) lostLinks(from, to int64) bool {
	return slices.ContainsFunc(c.losses, func(w window) bool { return from <= w.to && to >= w.from })
}

// lostWay says whether the way to a queue may have ended in that time, with the acknowledgements on
// it: the queue was given another type.
func (c *checker) lostWay(queue string, from, to int64) bool {
	return slices.ContainsFunc(c.retyped[queue], func(w window) bool { return from <= w.to && to >= w.from })
}

// died says whether a process has ended since then.
func (c *checker) died(since int64) bool {
	return slices.ContainsFunc(c.deaths, func(at int64) bool { return at >= since })
}

// late says whether a delivery may have come over a link that was lost before another one.
func (c *checker) late(other, delivery int64) bool {
	return slices.ContainsFunc(c.lates, func(w window) bool { return w.from <= other && delivery <= w.to })
}

// disturbed says whether the node may not have known the latest during an operation.
func (c *checker) disturbed(op *Op) bool {
	if op.Node < 0 || op.Node >= len(c.windows) {
		return false
	}
	for _, w := range c.windows[op.Node] {
		if op.Start <= w.to && op.End >= w.from {
			return true
		}
	}
	return false
}

func (c *checker) violate(rule, detail string) {
	if len(c.verdict.Violations) < maxViolations {
		c.verdict.Violations = append(c.verdict.Violations, Violation{rule, detail})
	}
}

func (c *checker) checkProcesses() {
	for _, op := range c.ops {
		if op.Kind == Exit {
			c.violate("process", fmt.Sprintf("node %d at %.3fs: %s", op.Node, seconds(op.Start), op.Error))
		}
	}
}

// line tells an operation for people.
func (op *Op) line() string {
	s := fmt.Sprintf("%9.4f - %9.4f  node %d  %-16s %-8s %s", seconds(op.Start), seconds(op.End), op.Node, op.Kind, op.Outcome, op.Client)
	if op.Message != "" {
		s += " " + op.Message
	}
	if op.Kind == Read {
		s += fmt.Sprint(" at ", op.Offset)
	}
	if op.Error != "" {
		s += " (" + op.Error + ")"
	}
	return s
}

func seconds(ns int64) float64 { return time.Duration(ns).Seconds() }

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
