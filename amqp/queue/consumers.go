package queue

import (
	"slices"
	"sync/atomic"
	"time"
)

// consumers holds the consumers of a queue and the order in which they are served.
type consumers struct {
	q      *Queue
	list   []*Consumer
	ready  ready                    // those that can accept messages
	active *Consumer                // with SingleActive; may be cancelled, see replaceActive
	left   map[*Consumer]struct{}   // cancelled, not Tracked, with unsettled deliveries
	holder atomic.Pointer[Consumer] // see Queue.Holders; written by the runner
	demand *Demand                  // the first watcher, if any
	joined uint64                   // number of consumers ever attached
	used   bool                     // the queue has had a consumer
	// missing counts the detached consumers that may still return, while the timer wait is set.
	missing int32
	wait    *time.Timer
	// outranked is set while active receives nothing because a consumer of higher priority waits.
	outranked bool
}

// Consume implements Handle.
func (q *Queue) Consume(c *Consumer) (err error) {
	q.askInline(!c.Returning, func() {
		if q.life.ended() || q.life.is(stateCondemned) || (!q.may(operate) && !c.Returning) {
			err = q.life.refusal()
			return
		}
		if q.life.is(stateMoving) { // the requeue of its deliveries may still be parked
			err = ErrUnavailable
			return
		}
		former := c.former()
		if former == nil && q.consumers.excludes(c) {
			err = q.consumers.refuse()
			return
		}
		unacked := 0
		var kept []Range
		if c.Returning {
			if c.Succeeds != nil {
				kept = slices.Clip(c.Succeeds.Kept)
			}
			unacked, c.Void = q.backlog.reclaim(c.Held, c)
			unacked += q.consumers.inherit(c)
			c.Succeeds = nil // or each consumer would keep all its predecessors in memory
		}
		if former != nil {
			q.consumers.replace(former, c, unacked)
		} else {
			q.consumers.attach(c, unacked)
		}
		if unacked > 0 {
			q.isolation.resume(c, append(kept, subtract(c.Held, c.Void)...))
		}
		if unacked > 0 && !c.Tracked {
			c.had = subtract(c.Held, c.Void)
		}
		q.idle.restart()
	})
	return err
}

// excludes reports whether exclusive use forbids attaching c.
func (cs *consumers) excludes(c *Consumer) bool {
	q := cs.q
	if len(cs.list) > 0 {
		return c.Exclusive || cs.list[0].Exclusive
	}
	sessionBusy := q.set.Session && !c.Returning && q.backlog.unackedN > 0
	return c.Exclusive && (q.opts.SingleActive || sessionBusy)
}

// seat initializes the state of c, which is at that place in the list.
func (cs *consumers) seat(c *Consumer, place int, joined uint64, unacked int) {
	c.joined, c.load = joined, 0
	_, c.remote = c.Receiver.(RemoteReceiver)
	c.attached, c.unacked, c.blocked, c.waiting, c.place = true, unacked, false, false, place
	c.had, c.hadLive = nil, 0
	c.restraint, c.stillSince = unrestrained, 0
	if !c.Tracked {
		c.engine.Store(cs.q)
	}
	if !cs.q.life.is(stateIncoming) { // too late to keep the active role
		c.Served = false
	}
}

// attach adds a consumer with the given number of unsettled deliveries.
func (cs *consumers) attach(c *Consumer, unacked int) {
	cs.joined++
	cs.seat(c, len(cs.list), cs.joined, unacked)
	cs.list = append(cs.list, c)
	cs.used = true
	if c.Exclusive { // it has taken over, as when a client resumes its session on another node
		cs.missing = 0
	} else if c.Returning && cs.missing > 0 {
		cs.missing--
	}
	switch {
	case cs.q.opts.SingleActive:
		cs.enlist(c)
	case c.Exclusive:
		cs.holder.Store(c)
	}
	cs.makeReady(c)
}

// detachAll detaches all consumers when the engine ends. It notifies those for which tell is true.
func (cs *consumers) detachAll(tell func(*Consumer) bool) {
	for _, c := range cs.list {
		if c.attached = false; tell(c) {
			c.Receiver.Cancelled(c)
		}
	}
	cs.list, cs.ready, cs.active, cs.left, cs.outranked = nil, ready{}, nil, nil, false
	cs.holder.Store(nil)
}

// makeReady adds c to the ready ring if it can accept messages.
func (cs *consumers) makeReady(c *Consumer) {
	if c.attached && !c.blocked && c.restraint == unrestrained && c.credit() > 0 && (cs.active == nil || cs.active == c && !cs.outranked) {
		if cs.q.set.LeastBusy && int(c.load) != c.unacked {
			cs.ready.remove(c)
			c.load = int32(min(c.unacked, maxCredit))
		}
		cs.ready.add(c)
	}
}

// takeAtMost reports whether the prefetch limits add up to at most n messages.
func (cs *consumers) takeAtMost(n int) bool {
	for _, c := range cs.list {
		n -= c.Prefetch
		if n < 0 || c.Prefetch == 0 || c.NoAck {
			return false
		}
	}
	return true
}

// reorder follows a change of Settings.LeastBusy.
func (cs *consumers) reorder() {
	for _, c := range cs.list {
		cs.ready.remove(c)
		c.load = 0
		cs.makeReady(c)
	}
}

// Cancel implements Handle.
func (q *Queue) Cancel(c *Consumer) { q.askInline(false, func() { q.consumers.cancel(c) }) }

func (cs *consumers) cancel(c *Consumer) {
	if !c.attached {
		return
	}
	c.attached = false
	cs.holder.CompareAndSwap(c, nil)
	cs.ready.remove(c)
	last := len(cs.list) - 1
	moved := cs.list[last]
	cs.list[c.place], moved.place = moved, c.place
	cs.list = slices.Delete(cs.list, last, last+1)
	if len(cs.list) == 0 {
		cs.list, cs.ready = nil, ready{}
		cs.q.idle.restart()
	}
	if cs.active == c {
		cs.replaceActive(c)
	} else if cs.outranked {
		cs.review()
	}
	if c.Lost.Load() || cs.q.lockedOut() || cs.leftUnnoticed(c) {
		cs.awaitReturn(1)
	}
	if c.unacked > 0 && !c.Tracked {
		if cs.left == nil {
			cs.left = make(map[*Consumer]struct{})
		}
		cs.left[c] = struct{}{}
	}
	cs.checkUnused()
}

// checkUnused reports an auto-delete queue that has lost its last consumer.
func (cs *consumers) checkUnused() {
	q := cs.q
	if !q.opts.AutoDelete || q.opts.Events.OnUnused == nil || !q.may(operate) {
		return
	}
	deserted := len(cs.list) == 0 && cs.used && cs.wait == nil
	if deserted && !q.deadLetters.pending() { // otherwise checked again when they are sent
		q.opts.Events.OnUnused()
	}
}
