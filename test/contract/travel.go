package contract

import (
	"cmp"
	"slices"
	"time"
)

// travelTime is how long a calm cluster takes at most to bring a message from its queue to a consumer.
const travelTime = 250 * time.Millisecond

// slow reports whether a message that leaves its queue at t may take longer than travelTime to conn.
func (c *checker) slow(conn *Connection, t time.Duration) bool {
	return c.doubts(slowDelivery, conn.Node).touch(Span{t, t + travelTime})
}

// left returns the earliest time at which d can have left its queue.
func (c *checker) left(d *Delivery) time.Duration {
	t := c.reachedNode(d) - travelTime
	for _, w := range slices.Backward(c.doubts(slowDelivery, d.By.Node)) {
		if w.Overlaps(Span{t, d.From}) {
			t = min(t, w.From-travelTime)
		}
	}
	return max(t, d.By.From)
}

// reachedNode returns from when on the consumer's node can have had d.
func (c *checker) reachedNode(d *Delivery) time.Duration {
	if c.Lease == 0 && d.By.Protocol != MQTT {
		return d.From
	}
	first := d.From
	for _, o := range c.Deliveries {
		if o.By == d.By && d.From <= o.To+travelTime {
			first = min(first, o.From+c.Lease)
		}
	}
	if d.By.Protocol == MQTT { // the node takes more from the queue than the client has room for
		return first
	}
	// After the end of a lease, a leader on another node sends ahead. The node keeps that for a second.
	return max(first, d.From-time.Second)
}

// A wait is a time in which a message was surely ready. It may be empty.
type wait struct {
	Span
	publish  *Publish
	delivery *Delivery
}

// waits returns the times from the confirms of messages to shortly before their first deliveries, by
// their start. A marked message may have been on its way to another consumer.
func (c *checker) waits() (list []wait) {
	for _, id := range sorted(c.got) {
		p, d := c.first(id), c.got[id][0]
		if p.Outcome == Confirmed && c.direct(p) && !d.Marked && len(c.sent[id]) == 1 {
			list = append(list, wait{Span{p.To, c.left(d)}, p, d})
		}
	}
	slices.SortStableFunc(list, func(a, b wait) int { return cmp.Compare(a.From, b.From) })
	return list
}
