package queue

import "time"

// With Options.SingleActive one consumer receives all messages. Its successor is the oldest of those
// with the highest priority. In a replicated queue a higher priority also displaces the active
// consumer, as in RabbitMQ's quorum queues. An outranked consumer receives nothing more, but stays
// active until it has settled its deliveries, so two never work at the same time.

// outranks reports whether a displaces b.
func (cs *consumers) outranks(a, b *Consumer) bool {
	return cs.q.opts.Replicated && a.Priority > b.Priority
}

// enlist makes c, which has just been attached, the active consumer or a waiting one.
func (cs *consumers) enlist(c *Consumer) {
	a := cs.active
	// A consumer that was active under the previous leader stays active.
	if a == nil || (a.unacked == 0 && cs.wasActiveBefore(c, a)) {
		cs.activate(c)
		cs.review()
		return
	}
	c.SetActivity(Waiting)
	if cs.outranks(c, a) {
		cs.review()
	}
}

// activate makes c, which may be nil, the active consumer.
func (cs *consumers) activate(c *Consumer) {
	if a := cs.active; a != nil && a != c && a.attached {
		cs.ready.remove(a)
		a.SetActivity(Waiting)
	}
	if cs.active, cs.outranked = c, false; c != nil {
		cs.holder.Store(c)
		c.SetActivity(SingleActive)
		cs.makeReady(c)
	}
}

// review finds out whether the active consumer is outranked, and replaces it if it holds nothing.
func (cs *consumers) review() {
	a, next := cs.active, cs.first()
	switch cs.outranked = a.attached && cs.outranks(next, a); {
	case !cs.outranked:
		cs.makeReady(a)
	case a.unacked == 0:
		cs.activate(next)
	default:
		cs.ready.remove(a)
	}
}

// first returns the consumer that should be active, or nil if there is none.
func (cs *consumers) first() (first *Consumer) {
	for _, c := range cs.list {
		if first == nil || c.Priority > first.Priority || c.Priority == first.Priority && c.joined < first.joined {
			first = c
		}
	}
	return first
}

// promote replaces the active consumer.
func (cs *consumers) promote() { cs.activate(cs.first()) }

// handoverTime is how long the next active consumer waits for the unsettled deliveries of the last
// one. A closing channel requeues them at once, and they must be delivered before later messages.
var handoverTime = 100 * time.Millisecond

// replaceActive replaces c, the active consumer, which was cancelled.
func (cs *consumers) replaceActive(c *Consumer) {
	wait := handoverTime
	if cs.q.waitsForLostConsumer(c) {
		wait = time.Duration(cs.q.set.AwaitsLost) * time.Millisecond
	}
	if c.unacked == 0 || wait == 0 {
		cs.promote()
		return
	}
	cs.q.after(wait, func() {
		if cs.active == c {
			cs.promote()
		}
	})
}

// wasActiveBefore reports whether the newcomer c has an older claim to the role than the active a.
func (cs *consumers) wasActiveBefore(c, a *Consumer) bool {
	if c.unacked > 0 || (c.Served && !a.Served) {
		return true
	}
	return c.Returning && c.Tag == a.Tag && cs.q.waitsForLostConsumer(a) // it is a, back again
}
