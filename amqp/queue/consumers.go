package queue

import (
	"slices"
	"sync/atomic"
	"time"
)

// consumers holds the consumers of a queue and the order in which they are served.
type consumers struct {
	quiesced int // calls of Quiesce that have not resumed

	q      *Queue
	list   []*Consumer
	ready  ready                    // those that can accept messages
	active *Consumer                // with SingleActive; may be cancelled, see replaceActive
	left   map[*Consumer]struct{}   // cancelled, not Tracked, with unsettled deliveries
	holder atomic.Pointer[Consumer] // see Queue.Holders; written by the runner
	demand *Demand                  // the first watcher, if any
	joined uint64                   // number of consumers ever attached
	used   bool                     // the queue has had a consumer
	// awaitsReturn is set while consumers of an unreachable node may still re-attach.
	awaitsReturn bool
	// missing is set if such a consumer was lost since the last one re-attached.
	missing bool
	// outranked is set while active receives nothing because a consumer of higher priority waits.
	outranked bool
}

// Consume implements Handle.
func (q *Queue) Consume(c *Consumer) (err error) {
	q.ask(!c.Returning, func() {
		if q.ended() || q.state == stateCondemned || q.state != stateOpen && !c.Returning {
			err = q.closed()
			return
		}
		if q.state == stateMoving { // the requeue of its deliveries may still be parked
			err = ErrUnavailable
			return
		}
		if len(q.consumers.list) > 0 && (c.Exclusive || q.consumers.list[0].Exclusive) ||
			c.Exclusive && (q.opts.SingleActive || q.set.Session && !c.Returning && q.backlog.unackedN > 0) {
			err = ErrExclusiveUse
			return
		}
		unacked := 0
		if c.Returning {
			unacked, c.Void = q.backlog.reclaim(c.Held, c)
		}
		q.consumers.attach(c, unacked)
		if unacked > 0 && !c.Tracked {
			c.had = subtract(c.Held, c.Void)
		}
		q.idle.restart()
	})
	return err
}

// attach adds a consumer with the given number of unsettled deliveries.
func (cs *consumers) attach(c *Consumer, unacked int) {
	cs.joined++
	c.joined, c.load = cs.joined, 0
	_, c.remote = c.Receiver.(RemoteReceiver)
	c.attached, c.unacked, c.blocked, c.waiting, c.place = true, unacked, false, false, len(cs.list)
	if c.had, c.hadLive = nil, 0; !c.Tracked {
		c.engine.Store(cs.q)
	}
	cs.list = append(cs.list, c)
	cs.used, cs.missing = true, cs.missing && !c.Returning
	if cs.q.state != stateIncoming { // too late to keep the active role
		c.Served = false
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
	if c.attached && !c.blocked && c.credit() > 0 && (cs.active == nil || cs.active == c && !cs.outranked) {
		if cs.q.set.LeastBusy && int(c.load) != c.unacked {
			cs.ready.remove(c)
			c.load = int32(min(c.unacked, maxCredit))
		}
		cs.ready.add(c)
	}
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
func (q *Queue) Cancel(c *Consumer) {
	q.call(func() {
		if !c.attached {
			return
		}
		c.attached = false
		q.consumers.holder.CompareAndSwap(c, nil)
		q.consumers.ready.remove(c)
		last := len(q.consumers.list) - 1
		moved := q.consumers.list[last]
		q.consumers.list[c.place], moved.place = moved, c.place
		q.consumers.list = slices.Delete(q.consumers.list, last, last+1)
		if len(q.consumers.list) == 0 {
			q.consumers.list, q.consumers.ready = nil, ready{}
			q.idle.restart()
		}
		if q.consumers.active == c {
			q.consumers.replaceActive(c)
		} else if q.consumers.outranked {
			q.consumers.review()
		}
		if c.Lost.Load() {
			q.consumers.awaitReturn()
		}
		if c.unacked > 0 && !c.Tracked {
			if q.consumers.left == nil {
				q.consumers.left = make(map[*Consumer]struct{})
			}
			q.consumers.left[c] = struct{}{}
		}
		q.consumers.checkUnused()
	})
}

// checkUnused reports an auto-delete queue that has lost its last consumer.
func (cs *consumers) checkUnused() {
	q := cs.q
	if len(cs.list) == 0 && cs.used && !cs.awaitsReturn && q.opts.AutoDelete && q.state == stateOpen && q.opts.OnUnused != nil &&
		!q.deadLetters.pending() { // otherwise checked again when they are sent
		q.opts.OnUnused()
	}
}

// returnTime is how long an auto-delete queue waits for lost consumers, unless a node is silent.
var returnTime = 10 * time.Second

// awaitReturn postpones the automatic deletion of the queue by returnTime, and to the end of an outage.
func (cs *consumers) awaitReturn() {
	q := cs.q
	cs.missing = cs.used || q.inOutage() // an elected leader does not know of earlier consumers
	if cs.awaitsReturn || !cs.used || !q.opts.AutoDelete {
		return
	}
	cs.awaitsReturn = true
	q.after(returnTime, cs.endWait)
}

func (cs *consumers) endWait() {
	if cs.awaitsReturn = cs.cutOff(); cs.awaitsReturn {
		cs.q.after(retryDelay, cs.endWait)
	}
	cs.checkUnused()
}

// cutOff reports whether a consumer may be waiting on a silent node.
func (cs *consumers) cutOff() bool {
	return cs.missing && cs.q.inOutage()
}

func (q *Queue) inOutage() bool { return q.opts.InOutage != nil && q.opts.InOutage() }
