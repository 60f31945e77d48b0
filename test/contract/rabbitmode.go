package contract

import (
	"fmt"
	"slices"
)

// checkTwoPriorities requires that new normal messages get no more turns than high ones while a high
// one is ready. The queue gives them half as many, which leaves room for deliveries that no client saw.
func (c *checker) checkTwoPriorities(waits []wait) {
	for _, w := range waits {
		if w.publish.Priority == 0 || w.delivery.From-w.From <= 2*travelTime {
			continue
		}
		normal, high := 0, 0
		for _, d := range c.Deliveries {
			switch {
			case d.From < w.From:
			case c.first(d.ID).Priority > 0:
				// A marked one may have had its turn long before it arrives.
				if d.Marked || c.left(d) <= w.To {
					high++
				}
			case !d.Marked && d.From < w.To && w.From < c.left(d):
				normal++
			}
		}
		what := fmt.Sprintf("%d normal and %d high messages went before a high one", normal, high)
		// A rejoin declares a queue anew that has become classic, without them (docs/reference/what-lasts.md).
		redeclared := !c.replicated(w.To) && c.During(Span{c.converted, w.To}, Refill)
		c.judge("two priorities", normal <= high+1, redeclared || w.To <= w.From+travelTime, what, w.publish.ID)
	}
}

// showsTurns reports whether each turn of the two priorities ends at a consumer. A group that is held is
// passed over, and a message that is dropped or lost in flight uses a turn up.
func (c *checker) showsTurns() bool {
	expires := c.TTL > 0 || slices.ContainsFunc(c.Publishes, func(p *Publish) bool { return p.TTL > 0 })
	return !c.Groups && !expires && c.Overflow != DropHead && len(c.automatic) == 0
}

// checkRequeuesToBack requires that a requeued message overtakes none of its priority that was ready
// at the requeue.
func (c *checker) checkRequeuesToBack(waits []wait) {
	for _, id := range sorted(c.got) {
		for i, d := range c.got[id][1:] {
			o := c.got[id][i]
			if o.Outcome != Requeued || !c.replicated(d.From) {
				continue
			}
			overtaken := slices.IndexFunc(waits, func(w wait) bool {
				return w.publish.Priority == c.first(id).Priority && w.From < o.To && d.From < w.To
			})
			ids := []string{id}
			if overtaken >= 0 {
				ids = append(ids, waits[overtaken].publish.ID)
			}
			c.judge("back", overtaken < 0, !c.requeued(o, d), "a requeued message did not go to the back", ids...)
		}
	}
}
