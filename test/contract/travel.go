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
	return max(first, d.From-aheadTime)
}

// After the end of a lease, a leader on another node sends ahead. aheadTime is how long the consumer's
// node keeps that. It then returns it without a mark.
const aheadTime = time.Second

// untilSentAhead cuts a wait for d short where the node of another consumer may have taken its message.
// overdue are the deliveries that have outlived their leases.
func (c *checker) untilSentAhead(ready Span, d *Delivery, overdue []*Delivery) Span {
	for _, o := range overdue {
		ahead := Span{o.From + c.Lease - travelTime, min(o.To, o.By.To, ready.To) + aheadTime + travelTime}
		if o.By != d.By && ahead.Overlaps(ready) {
			ready.To = min(ready.To, ahead.From)
		}
	}
	return ready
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
	overdue := slices.DeleteFunc(slices.Clone(c.Deliveries), func(o *Delivery) bool { return !c.outlived(o, o.By.To) })
	for _, id := range sorted(c.got) {
		p, d := c.first(id), c.got[id][0]
		if p.Outcome == Confirmed && c.direct(p) && !d.Marked && len(c.sent[id]) == 1 {
			list = append(list, wait{c.untilSentAhead(Span{p.To, c.left(d)}, d, overdue), p, d})
		}
	}
	slices.SortStableFunc(list, func(a, b wait) int { return cmp.Compare(a.From, b.From) })
	return list
}
