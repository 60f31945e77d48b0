package queue

import (
	"cmp"
	"slices"
)

// HandoffState is what the engine of a queue that has moved leaves to the clients of its node, see Handoff.Complete. Others know what they have.
type HandoffState struct {
	// Consumers are those that are not Tracked, in the order in which they came. Held says what they have.
	Consumers []*Consumer
	// Loose are deliveries of such consumers that were cancelled.
	Loose []Range
	// Waiting is what has reached the queue since it was held still, in order. Either field of each is nil.
	Waiting []Arrival
}

// Arrival is something that was given to a queue: a publication without Origin, or a settlement with Returns.
type Arrival struct {
	Publication *Publication
	Settlement  *Settlement
}

// The queue keeps account of what its own node's consumers have without any work for an acknowledgement: it notes what they are given, and looks when it
// matters what of that is left.

// minHad is up to how many ranges are kept without a look at what is left of them.
const minHad = 64

// hold notes that c was given r.
func (bl *backlog) hold(c *Consumer, r Range) {
	if n := len(c.had); n > 0 && c.had[n-1].Last+1 == r.First {
		c.had[n-1].Last = r.Last
		return
	}
	if len(c.had) >= max(minHad, 2*c.hadLive) {
		c.had = bl.withOthers(c.had)
		c.hadLive = len(c.had)
	}
	c.had = append(c.had, r)
}

// yield notes that c has given ranges back, which others may get now.
func (c *Consumer) yield(ranges []Range) { c.had = subtract(c.had, ranges) }

// subtract returns what of list is not in out. Both may be in any order.
func subtract(list, out []Range) (rest []Range) {
	if len(list) == 0 || len(out) == 0 {
		return list
	}
	byOffset := func(a, b Range) int { return cmp.Compare(a.First, b.First) }
	list = slices.SortedFunc(slices.Values(list), byOffset)
	out = slices.SortedFunc(slices.Values(out), byOffset)
	for _, r := range list {
		for len(out) > 0 && out[0].Last < r.First {
			out = out[1:]
		}
		for i := 0; i < len(out) && out[i].First <= r.Last && r.First <= r.Last; i++ {
			if out[i].First > r.First {
				rest = append(rest, Range{r.First, out[i].First - 1})
			}
			r.First = out[i].Last + 1
		}
		if r.First <= r.Last {
			rest = append(rest, r)
		}
	}
	return rest
}

// held returns what c has and has not settled, ascending.
func (bl *backlog) held(c *Consumer) []Range {
	slices.SortFunc(c.had, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	return bl.withOthers(c.had)
}

// handoffState returns what the queue leaves to the clients of its node, but for what waits.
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
