package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// heardAfter is how long a client must go on getting messages after an acknowledgement, so that its
// node has certainly heard that. What was sent at the end of a connection may be lost with it.
const heardAfter = time.Second

// checkRedeliveries looks at the deliveries of a confirmed message from its own queue. One at most
// is without the mark of a redelivery, and that is the first one, unless it was on its way over a
// link that was lost. None comes after an acknowledgement that was not lost, and no dead letter
// does. What a transaction has committed is not lost even with a process.
func (c *checker) checkRedeliveries(m *message) {
	slices.SortStableFunc(m.own, func(a, b *Op) int { return cmp.Compare(a.Start, b.Start) })
	var first, acked, committed *Op
	for i, op := range m.own {
		switch {
		case op.Redelivered:
		case first != nil:
			c.violateRedelivery("duplicate", "came a second time without the mark of a redelivery", m, first, op)
		case i > 0 && !c.late(m.own[0].Start, op.Start) && !c.sentAway(op):
			c.violateRedelivery("unmarked", "came without the mark of a redelivery when somebody had it already", m, m.own[0], op)
		}
		if !op.Redelivered {
			first = op
		}
		if acked != nil && acked.End < op.Start && !c.lostLinks(acked.Start, op.Start) && !c.lostWay(op.Name, acked.Start, op.Start) && !c.sentAway(op) {
			c.violateRedelivery("again", "came again after its acknowledgement", m, acked, op)
		}
		if committed != nil && committed.End < op.Start && !c.late(m.own[0].Start, op.Start) && !c.sentAway(op) {
			c.violateRedelivery("again", "came again after its acknowledgement was committed", m, committed, op)
		}
		switch {
		case op.Outcome != OK:
		case op.Settled == Committed:
			committed = op
		case op.Settled == Acked && c.latest[op.Client] > op.End+int64(heardAfter):
			acked = op
		}
	}
	for _, op := range m.letters {
		if acked != nil && acked.End < op.Start && !c.lostLinks(m.own[0].Start, op.Start) && !c.lostWay(acked.Name, acked.Start, op.Start) {
			c.violateRedelivery("again", "came as a dead letter after its acknowledgement", m, acked, op)
		}
	}
}

// sentAway says whether a delivery came while its node was drained, and so over a connection that
// the node had closed: the client may read it when another client has had the message again.
func (c *checker) sentAway(op *Op) bool {
	return slices.ContainsFunc(c.drains, func(d *Op) bool { return d.Fault.Node == op.Node && d.Start <= op.Start && op.Start <= d.End })
}

func (c *checker) violateRedelivery(rule, what string, m *message, before, op *Op) {
	c.violate(rule, fmt.Sprintf("message %s of queue %s %s\n    %s\n    %s\n    %s", op.Message, op.Name, what, m.publish.line(),
		before.line(), op.line()))
}
