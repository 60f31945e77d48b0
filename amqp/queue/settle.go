package queue

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// settle applies a channel's settlement.
func (q *Queue) settle(s *Settlement) {
	if q.state != stateOpen && !q.returns(s) {
		if s.Failed != nil && (q.state == stateStopped || q.state == stateSteppedDown) { // the next start brings the messages back
			s.Failed(ErrUnavailable)
		}
		if s.Done != nil {
			s.Done()
		}
		return
	}
	n := 0
	for _, r := range s.Ranges {
		k := int(r.Last - r.First + 1)
		n += k
		switch s.Outcome {
		case Ack:
			q.backlog.of(r.First).eachBlock(r, q.settleIn)
		case Drop:
			q.letters.drop(r, deadletter.Rejected)
		case Requeue, Release, Cut, Abandon:
			q.expiry.expireReturned(r)
			q.requeue(r, true, s.Outcome)
		}
	}
	switch s.Outcome {
	case Ack:
		q.totals[Acknowledged] += uint64(n)
	case Return:
		q.takeBack(s.Ranges)
	case Cut:
		q.doubt()
	}
	q.backlog.unackedN -= n
	if c := s.Consumer; c != nil {
		c.unacked -= n
		if s.Outcome != Ack && s.Outcome != Drop && !c.Tracked {
			c.yield(s.Ranges)
		}
		if !c.attached && c.unacked == 0 {
			delete(q.consumers.left, c)
		}
		q.consumers.makeReady(c)
		if c == q.consumers.active && (!c.attached || q.consumers.outranked) && c.unacked == 0 {
			q.consumers.promote()
		}
	}
	switch {
	case s.Done == nil:
	case len(s.Ranges) == 0 && !q.opts.Replicated: // a question whether the queue has what was settled before
		s.Done()
	default:
		q.log.commit(func(err error) {
			if err != nil && s.Failed != nil {
				s.Failed(err)
			}
			s.Done()
		})
	}
}

// commit writes which records are gone, and calls done from any goroutine when that is durable, or with the reason why it may not be.
func (lw *logWriter) commit(done func(error)) {
	q := lw.q
	b := &barrier{q: q, before: lw.failures.Load(), done: done} // the log may be done with the first op before the last is submitted
	lw.deleteAgain()
	lw.flushAcked()
	lw.flushDeletes()
	q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: q.opts.LogID, Owner: b})
}

// after calls done, from any goroutine, when everything submitted before is durable, or cannot be.
func (lw *logWriter) after(done func(error)) {
	b := &barrier{q: lw.q, before: lw.failures.Load(), done: done}
	lw.q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: lw.q.opts.LogID, Owner: b})
}

// barrier calls done when everything submitted before is durable. The log is done with the ops of a queue in order, so failures
// has counted by then what failed of them.
type barrier struct {
	q      *Queue
	before int64 // failures before the first of the ops that it stands for was submitted
	done   func(error)
}

// errNotWritten says that a deletion failed, which is tried again.
var errNotWritten = errors.New("not all deletions are stored")

func (b *barrier) Claim(*block.Op) bool { return true }

func (b *barrier) Done(_ *block.Op, err error) {
	if err == nil && b.q.log.failures.Load() != b.before {
		err = errNotWritten
	}
	if err != nil && b.q.opts.Replicated {
		err = ErrUnavailable // the next leader knows
	}
	b.done(err)
}

// takeBack requeues what no consumer has seen. If nothing behind it was seen either, it is as if it had never been delivered. Otherwise
// it is late, and says so: who gets a message for the first time knows that no later one was delivered before. What is gone behind it
// counts as seen.
func (q *Queue) takeBack(ranges []Range) {
	highestFirst := func(a, b Range) int { return cmp.Compare(b.First, a.First) }
	for _, r := range slices.SortedFunc(slices.Values(ranges), highestFirst) {
		l := q.backlog.of(r.First)
		if r.Last+1 >= l.seen { // nothing behind r was seen; something within may have been
			unseen := l.unseenFrom(r)
			if unseen <= r.Last {
				q.requeue(Range{unseen, r.Last}, false, Return)
			}
			if l.seen = unseen; unseen == l.begin {
				l.seen = l.found
			}
			if r.Last = unseen - 1; unseen == r.First {
				continue
			}
		}
		q.requeue(r, true, Return)
	}
}

// unseenFrom returns the offset in r from which on nothing was delivered before: a consumer may have seen those that were.
func (l *subqueue) unseenFrom(r Range) uint64 {
	from := r.First
	l.eachLive(r, func(b *memBlock, lo, hi uint32) {
		for i := hi + 1; i > lo; i-- {
			if l.q.wasDelivered(b, i-1) {
				from = b.base + uint64(i)
				return
			}
		}
	})
	return from
}

// requeue makes r ready again, at its old position, at once or after a while. again says that it counts as delivered before. It counts as a
// failed delivery unless it is a Return. Records that were lost meanwhile stay lost; those that have failed too often, or are too old, are given up.
func (q *Queue) requeue(r Range, again bool, how Outcome) {
	l := q.backlog.of(r.First)
	var exhausted []Range
	l.eachLive(r, func(b *memBlock, lo, hi uint32) {
		if again {
			b.touch()
			b.redelivered.setRange(lo, hi, b.count)
		}
		if q.set.fails(how) {
			exhausted = append(exhausted, q.countFailures(b, lo, hi, how)...)
		} else {
			if q.opts.Replicated && how.byClient() {
				q.countFree(b, lo, hi, how)
			}
			l.pushRequeued(b, lo, hi)
		}
		if how.byClient() {
			q.watchLoop(b, lo, hi)
		}
	})
	for _, r := range exhausted {
		q.letters.drop(r, deadletter.DeliveryLimit)
	}
}

// countFailures counts one more failed delivery of each record and requeues it, or has it wait for its retry, unless the limit is passed: those
// are returned.
func (q *Queue) countFailures(b *memBlock, lo, hi uint32, how Outcome) (exhausted []Range) {
	now, delayed := int64(0), q.set.Retry.delays(how)
	if delayed {
		now = q.opts.Now()
	}
	for i := lo; i <= hi; i++ {
		a := b.failures[i]
		a.failed++
		b.setAttempts(i, a)
		if n := a.failed; q.set.DeliveryLimit < 0 || int64(n) <= q.set.DeliveryLimit {
			if delayed {
				q.retries.add(b, newRetryTime(now+q.set.Retry.after(n), i))
			} else {
				q.chooseRear(b, i, a, how)
				b.subqueue.pushRequeued(b, i, i)
			}
			continue
		}
		off := b.base + uint64(i)
		if n := len(exhausted); n > 0 && exhausted[n-1].Last+1 == off {
			exhausted[n-1].Last = off
		} else {
			exhausted = append(exhausted, Range{off, off})
		}
	}
	if delayed {
		b.subqueue.watchReturned(b, lo, hi)
		if !b.returned {
			b.returned = true
			q.log.returned = append(q.log.returned, b)
		}
	}
	q.log.markDirty(b)
	return exhausted
}

func (l *subqueue) pushRequeued(b *memBlock, lo, hi uint32) {
	if b.reclaimed != nil {
		l.putBack(b, lo, hi)
	} else {
		l.requeued.push(Range{b.base + uint64(lo), b.base + uint64(hi)})
		b.back.setRange(lo, hi, b.count)
	}
	l.addReady(b, lo, int(hi-lo+1))
	l.watchReturned(b, lo, hi)
}

// watchReturned sees to it that the records [lo, hi] of b, which consumers had, expire at their deadlines.
func (l *subqueue) watchReturned(b *memBlock, lo, hi uint32) {
	if !b.resident() {
		if b.mayExpire {
			b.timed = nil
			if b.overdue == nil {
				l.q.expiry.watch(b, 1) // look when it is here
			}
		}
		return
	}
	if b.mayExpire {
		pos := b.position(lo)
		for i := lo; i <= hi; i++ {
			l.q.expiry.watch(b, block.DeadlineOf(b.buf[pos:]))
			pos += block.RecordLen(b.buf[pos:])
		}
	}
}

// settleIn marks the records [lo, hi] of b as gone.
func (q *Queue) settleIn(b *memBlock, lo, hi uint32) {
	b.touch()
	if lo == 0 && hi == b.count-1 && b.deadLetteringN == 0 {
		b.ackedN = b.count
	} else {
		b.ackedN += b.acked.setRange(lo, hi, b.count)
	}
	if b.ackedN == b.count && b.deadLetteringN == 0 {
		q.release(b)
		return
	}
	if b.inflight > 0 && b.deadLetteringN == 0 {
		q.log.cancelSettled(b, lo, hi)
	}
	q.log.markDirty(b)
}

// cancelSettled takes back segments of b within reach of [lo, hi] that hold nothing live and were not claimed by the log.
func (lw *logWriter) cancelSettled(b *memBlock, lo, hi uint32) {
	for i := 0; i < len(b.segs); i++ {
		s := b.segs[i]
		if s.stored || s.first > hi || s.first+s.n <= lo || s.live() > 0 || !s.cancel() {
			continue
		}
		lw.discard(s, false)
		b.inflight--
		b.covered -= s.n
		if b.open == s {
			b.open = nil
		}
		b.segs = append(b.segs[:i], b.segs[i+1:]...)
		i--
	}
}

// release ends a block whose records are all gone: its memory is released, what the log holds of it is deleted, what the log
// has not claimed yet is taken back.
func (q *Queue) release(b *memBlock) {
	q.mark.outlive(b.end() & serialMask)
	b.ackedN = b.count
	b.dead = true
	b.sealed = true
	if b.subqueue.tail == b {
		b.subqueue.tail = nil
	}
	if b.subqueue.cur == b {
		b.subqueue.cur = nil
	}
	q.expiry.deadlines.set(b, 0)
	q.retries.release(b)
	for _, s := range b.segs {
		q.log.discard(s, !s.cancel())
	}
	q.log.dropSpill(b)
	q.pager.account(-int64(b.inMemory()))
	b.forget()
	b.segs, b.open, b.spill, b.acked, b.redelivered, b.failures = nil, nil, nil, nil, nil, nil
	b.back, b.reclaimed, b.deadLettering, b.owed, b.taken, b.timed = nil, nil, nil, nil, nil, nil
	b.deaths, b.places = nil, nil
	b.subqueue.idx.released()
}

// discard has the log delete what it holds of s. A claimed segment is deleted after it was written: ops of a queue take effect
// in the order of submission. One that was taken back before leaves only its bitmap, and what it was to replace.
func (lw *logWriter) discard(s *segment, claimed bool) {
	if claimed || s.marked {
		lw.deletes = append(lw.deletes, s.desc)
	}
	for _, old := range s.merged {
		lw.deletes = append(lw.deletes, old.desc)
	}
}

// dropSpill gives up the copy of b that was written to free memory.
func (lw *logWriter) dropSpill(b *memBlock) {
	if b.spill == nil {
		return
	}
	if b.spill.cancel() {
		lw.q.pager.spilling-- // otherwise its completion counts it
		b.inflight--
	} else {
		lw.deletes = append(lw.deletes, b.spill.desc)
	}
	b.spill = nil
}

// maxDeletes bounds the blocks in one OpDelete.
const maxDeletes = 256

// flushDeletes hands the deletion of dead blocks to the log. Nobody waits for it.
func (lw *logWriter) flushDeletes() {
	q := lw.q
	for len(lw.deletes) > 0 {
		n := min(len(lw.deletes), maxDeletes)
		d := &deletion{q: q}
		d.op = block.Op{Kind: block.OpDelete, Queue: q.opts.LogID, Remove: slices.Clone(lw.deletes[:n]), Lazy: true, Owner: d}
		lw.deletes = lw.deletes[n:]
		q.opts.Log.Submit(&d.op)
	}
	lw.deletes = nil
}

// deletion is the owner of an OpDelete. What a full disk did not take is tried again, so that acknowledged messages do not come
// back with the next start.
type deletion struct {
	q  *Queue
	op block.Op
}

func (d *deletion) Claim(*block.Op) bool { return true }

func (d *deletion) Done(_ *block.Op, err error) {
	if err == nil {
		return
	}
	d.q.log.failures.Add(1)
	d.q.post(&item{fn: func() { d.q.log.retry(d.op.Remove) }})
}

// retryDelay is the time between attempts at what the log cannot do for the moment.
var retryDelay = time.Second

// retry has remove deleted after a while.
func (lw *logWriter) retry(remove []block.Desc) {
	q := lw.q
	if q.over() {
		return
	}
	lw.undeleted = append(lw.undeleted, remove...)
	if len(lw.undeleted) > len(remove) {
		return // the timer runs
	}
	time.AfterFunc(retryDelay, func() { q.post(&item{fn: lw.deleteAgain}) })
}

func (lw *logWriter) deleteAgain() {
	lw.deletes = append(lw.deletes, lw.undeleted...)
	lw.undeleted = nil
}

// goneDelay is how long acknowledgements of single messages stay in memory before they are written as bitmaps. Most blocks
// are acknowledged as a whole by then and are deleted instead.
const ackedDelay = 200 * time.Millisecond

// tick arms one timer that ends in flushAcked.
func (lw *logWriter) tick() {
	q := lw.q
	if lw.ticking {
		return
	}
	lw.ticking = true
	time.AfterFunc(ackedDelay, func() {
		q.post(&item{fn: func() {
			lw.ticking = false
			if q.state == stateOpen {
				lw.flushAcked()
			}
		}})
	})
}
