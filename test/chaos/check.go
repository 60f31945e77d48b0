package chaos

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// Verdict is what the checker has to say of a history.
type Verdict struct {
	Violations []contract.Violation
	Names      int      // that were checked
	Undecided  []string // names for which the search took too long
	Confirmed  int      // messages
	Consumed   int      // messages that a client has acknowledged or read
	Tally      contract.Tally
}

// maxViolations bounds a verdict: one bug may break a rule for each message.
const maxViolations = 50

// DisturbedFor is how long after a fault of its links, or a pause, a node may not know the latest.
const DisturbedFor = 5 * time.Second

// window is a time in which something is excused.
type window struct{ from, to int64 }

type checker struct {
	ops      []Op
	windows  [][]window          // when a node may not know the latest
	traits   map[string]*Traits  // by queue, of those that are not plain
	changes  map[string][]window // of bindings; nil until it is needed
	replaced bool                // a node has lost its disk, and its classic queues
	verdict  Verdict
}

// Check judges a history of a cluster with that many nodes. Operations of one client must be in
// their order.
func Check(ops []Op, nodes int) Verdict {
	c := newChecker(ops, nodes)
	c.checkProcesses()
	c.checkPhantoms()
	h := translate(ops, c.traits)
	h.Check()
	c.checkSessions(h)
	for _, v := range h.Violations {
		c.violate(v.Rule, v.Detail)
	}
	c.verdict.Tally = h.Tally
	c.verdict.Confirmed, c.verdict.Consumed = countMessages(ops)
	if !c.replaced {
		c.checkNames()
	}
	return c.verdict
}

func newChecker(ops []Op, nodes int) *checker {
	c := &checker{ops: ops, windows: make([][]window, nodes), traits: map[string]*Traits{}}
	for i := range ops {
		op := &ops[i]
		if op.Kind == DeclareQueue && op.Traits != nil {
			c.traits[op.Name] = op.Traits
		}
		if op.Kind == FaultDone && op.Fault != nil {
			c.replaced = c.replaced || op.Fault.Kind == Wipe
			for _, n := range op.Fault.disturbed(nodes) {
				c.windows[n] = append(c.windows[n], window{op.Start, op.End + int64(DisturbedFor)})
			}
		}
	}
	return c
}

// countMessages returns how many messages were confirmed, and how many were consumed.
func countMessages(ops []Op) (confirmed, consumed int) {
	seen := map[string]bool{}
	for i := range ops {
		switch op := &ops[i]; {
		case op.Outcome == OK && (op.Kind == Publish || op.Kind == Append || op.Kind == MQTTPublish):
			confirmed++
		case op.Settled == Acked, op.Settled == Committed, op.Kind == Read, op.Kind == MQTTDeliver:
			seen[op.Message] = true
		}
	}
	return confirmed, len(seen)
}

// missing reports whether a queue of one of the types has yet to deliver a message.
func missing(ops []Op, types ...contract.Type) bool {
	h := translate(ops, newChecker(ops, Nodes).traits)
	return slices.ContainsFunc(h.Queues, func(q *contract.Queue) bool { return slices.Contains(types, q.Type) && h.Missing(q) })
}

// checkPhantoms requires that a message is returned if its queue was deleted before.
func (c *checker) checkPhantoms() {
	deleted := map[string]*Op{}
	for i := range c.ops {
		switch op, d := &c.ops[i], deleted[c.ops[i].Name]; {
		case op.Outcome != OK:
		case op.Kind == DeleteQueue && d == nil:
			deleted[op.Name] = op
		case op.Kind == Publish && d != nil && op.Start > d.End:
			c.violate("phantom", fmt.Sprintf("message %s was confirmed and not returned, but its queue %s was deleted before\n    %s\n    %s",
				op.Message, op.Name, d.line(), op.line()))
		}
	}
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
		c.verdict.Violations = append(c.verdict.Violations, contract.Violation{Rule: rule, Detail: detail})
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
	if op.Error != "" {
		s += " (" + op.Error + ")"
	}
	return s
}

func seconds(ns int64) float64 { return time.Duration(ns).Seconds() }

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
