package queue

import (
	"cmp"
	"slices"
)

// HandoffState is what local clients need to continue at a queue's new leader, see
// Handoff.Complete. Other nodes track this for their own clients.
type HandoffState struct {
	// Consumers lists those that are not Tracked, oldest first, with Held filled in.
	Consumers []*Consumer
	// Loose lists the unsettled deliveries of such consumers that were cancelled.
	Loose []Range
	// Waiting lists the calls that arrived while the queue was paused, in order.
	Waiting []Arrival
}

// Arrival is either a publication without Origin or a settlement with Returns.
type Arrival struct {
	Publication *Publication
	Settlement  *Settlement
}

// The queue tracks the deliveries of local consumers at no cost to an acknowledgement. It records
// each delivery in Consumer.had and filters out the gone ones only when it needs the list.

// minHad is the length below which Consumer.had is not compacted.
const minHad = 64

// hold records that r was delivered to c.
func (bl *backlog) hold(c *Consumer, r Range) {
	if n := len(c.had); n > 0 && c.had[n-1].Last+1 == r.First {
		c.had[n-1].Last = r.Last
		return
	}
	if len(c.had) >= max(minHad, 2*c.hadLive) {
		c.had = bl.stillLive(c.had)
		c.hadLive = len(c.had)
	}
	c.had = append(c.had, r)
}

// yield records that c has requeued ranges.
func (c *Consumer) yield(ranges []Range) { c.had = subtract(c.had, ranges) }

// held returns the unsettled deliveries of c, ascending.
func (bl *backlog) held(c *Consumer) []Range {
	slices.SortFunc(c.had, byFirst)
	return bl.stillLive(c.had)
}

// handoffState returns the HandoffState without Waiting.
func (cs *consumers) handoffState() *HandoffState {
	e := &HandoffState{}
	for _, c := range cs.list {
		if !c.Tracked {
			c.Held, c.Served = cs.q.backlog.held(c), c == cs.active
			c.engine.Store(nil)
			e.Consumers = append(e.Consumers, c)
		}
	}
	slices.SortFunc(e.Consumers, func(a, b *Consumer) int { return cmp.Compare(a.joined, b.joined) })
	for c := range cs.left {
		e.Loose = append(e.Loose, cs.q.backlog.held(c)...)
	}
	return e
}
