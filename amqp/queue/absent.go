package queue

import (
	"math"
	"slices"
	"time"

	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// A consumer whose node is out of reach may still be working. A classic queue keeps it attached, with
// its deliveries, from KeepAbsent until a successor takes its place or ReleaseAbsent is called.
// A replicated queue serves others at once, and only remembers that it is still in use.

// KeepAbsent prepares a classic queue to wait for clients whose receivers have begun to refuse all
// deliveries. It calls unsettled on the runner, when no delivery to them is in progress, and marks the
// resulting messages as seen. It does neither if the queue cannot wait: the engine has ended, or it is
// a session, which its client must be able to resume on another node.
func KeepAbsent(q *Queue, unsettled func() []Range) (kept bool) {
	q.callIfAlive(func() {
		kept = !q.set.Session
		if !kept {
			return
		}
		for _, r := range unsettled() {
			q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
				b.touch()
				b.redelivered.setRange(lo, hi, b.count)
			})
		}
	})
	return kept
}

// ReleaseAbsent ends the wait that KeepAbsent began. It requeues the deliveries that no client has
// claimed, applies requeues as QueryRecount does, and cancels the consumers that have not returned.
// No delivery comes between these steps, so the messages keep their order.
func ReleaseAbsent(q *Queue, unclaimed []Range, requeues []*enginev1.Requeue, gone []*Consumer) {
	q.callIfAlive(func() {
		q.handle(&item{settle: &Settlement{Outcome: Cut, Ranges: unclaimed}})
		if q.may(requeue) {
			q.recountAll(requeues)
		}
		for _, c := range gone {
			c.Lost.Store(true)
			q.consumers.cancel(c)
		}
	})
}

// Succession is what a returning consumer inherits from the time before its absence.
type Succession struct {
	// Former is the consumer whose place and active role it takes. It may be nil.
	Former *Consumer
	// Kept are its deliveries that have stayed unsettled. They are not in Consumer.Held.
	Kept []Range
}

// former returns the attached consumer that c replaces, or nil.
func (c *Consumer) former() *Consumer {
	if s := c.Succeeds; s != nil && s.Former != nil && s.Former.attached {
		return s.Former
	}
	return nil
}

// inherit makes c the holder of its Succession.Kept, and returns their number.
func (cs *consumers) inherit(c *Consumer) (n int) {
	if c.Succeeds == nil {
		return 0
	}
	for _, r := range c.Succeeds.Kept {
		n += int(r.Last - r.First + 1)
		cs.q.groups.passOn(r, c.Succeeds.Former, c)
	}
	return n
}

// replace attaches c in the place of former.
func (cs *consumers) replace(former, c *Consumer, unacked int) {
	former.attached = false
	cs.ready.remove(former)
	cs.list[former.place] = c
	cs.seat(c, former.place, former.joined, unacked)
	cs.holder.CompareAndSwap(former, c)
	switch {
	case cs.active == former:
		cs.activate(c)
	case cs.q.opts.SingleActive:
		c.SetActivity(Waiting)
	}
	cs.makeReady(c)
}

// DoubtingReceiver is a Receiver whose client is on another node.
type DoubtingReceiver interface {
	// InDoubt reports whether the client may have left unnoticed during an outage. That ends in bounded
	// time. It must not block.
	InDoubt() bool
}

func (cs *consumers) inDoubt(c *Consumer) bool {
	if r, ok := c.Receiver.(DoubtingReceiver); ok {
		return r.InDoubt()
	}
	return cs.q.opts.Host.InDoubt != nil && cs.q.opts.Host.InDoubt()
}

// leftUnnoticed reports whether c may have left its auto-delete queue during an outage that has just
// ended. The news comes late, and the client may already be repeating its set-up on another node.
func (cs *consumers) leftUnnoticed(c *Consumer) bool {
	awaits := cs.q.opts.Features.AwaitsReturning
	return awaits != nil && cs.q.inOutage() && cs.inDoubt(c) && awaits()
}

// refuse returns the error for a consumer that exclusive use keeps out.
func (cs *consumers) refuse() error {
	present := func(c *Consumer) bool { return !cs.inDoubt(c) }
	if len(cs.list) == 0 || slices.ContainsFunc(cs.list, present) {
		return ErrExclusiveUse
	}
	if cs.q.opts.AutoDelete { // the consumer tries again, and must still find the queue
		cs.awaitReturn(0)
	}
	return ErrHolderInDoubt
}

// returnTime is how long an auto-delete queue waits for lost consumers, unless a node is awaited.
const returnTime = 10 * time.Second

// untold stands for the number of missing consumers if the engine cannot know it.
const untold = math.MaxInt32

// awaitReturn records that n more consumers are missing. They are awaited for returnTime, and to the
// end of an outage.
func (cs *consumers) awaitReturn(n int32) {
	cs.missing += min(n, untold-cs.missing)
	if cs.wait != nil {
		cs.wait.Stop()
	}
	var wait *time.Timer
	var lockedOut lockout
	wait = cs.q.after(returnTime, func() {
		switch {
		case cs.wait != wait:
		case (lockedOut.lasts(cs.q) || cs.cutOff()) && !cs.q.life.ended():
			wait.Reset(retryDelay)
		default:
			cs.wait, cs.missing = nil, 0
			cs.checkUnused()
		}
	})
	cs.wait = wait
}

// awaitFormer waits for the consumers of the previous engine that may not have re-attached yet.
func (cs *consumers) awaitFormer() {
	switch {
	case len(cs.list) > 0 && cs.list[0].Exclusive: // there can be no other
	case cs.q.inOutage():
		cs.awaitReturn(untold)
	case len(cs.list) == 0 && cs.used:
		cs.awaitReturn(1)
	}
}

// inUse reports whether the queue has a consumer, attached or not.
func (cs *consumers) inUse() bool { return len(cs.list) > 0 || cs.cutOff() }

// cutOff reports whether a consumer may be waiting on a node that is awaited.
func (cs *consumers) cutOff() bool { return cs.missing > 0 && cs.q.inOutage() }

func (q *Queue) inOutage() bool { return q.opts.Host.InOutage != nil && q.opts.Host.InOutage() }

func (q *Queue) lockedOut() bool { return q.opts.Host.LockedOut != nil && q.opts.Host.LockedOut() }

// lockout tells a timer that polls it whether clients have been kept from the queue.
type lockout struct{ seen time.Time }

// lasts reports whether they are locked out, or were at a call within returnTime.
func (c *lockout) lasts(q *Queue) bool {
	if q.lockedOut() {
		c.seen = time.Now()
	}
	return time.Since(c.seen) < returnTime
}
