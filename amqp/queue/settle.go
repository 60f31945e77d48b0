package queue

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/internal/invariant"
)

// settle applies a channel's settlement.
func (q *Queue) settle(s *Settlement) {
	if !q.may(s.needs()) {
		if s.Failed != nil && q.life.ended() && !q.life.deleted() { // the next start brings the messages back
			s.Failed(ErrUnavailable)
		}
		if s.Done != nil {
			s.Done()
		}
		return
	}
	if s.Outcome == Abandon {
		q.isolation.blame(s.Ranges)
	}
	n := 0
	for _, r := range s.Ranges {
		k := int(r.Last - r.First + 1)
		n += k
		if invariant.Checking && !q.backlog.allWithClients(r) {
			q.oversettled = true
		}
		switch s.Outcome {
		case Ack:
			q.backlog.of(r.First).eachBlock(r, q.consumeIn)
		case Drop:
			q.deadLetters.drop(r, deadletter.Rejected)
		case Requeue, Release, Cut, Abandon:
			q.expiry.expireReturned(r)
			q.correctCount(r, s.Outcome, s.Consumer != nil && s.Consumer.Metered)
			if s.Outcome == Cut && q.waitsForLostConsumer(s.Consumer) && !q.opts.SingleActive {
				q.setAside(r)
			} else {
				q.requeue(r, true, s.Outcome)
			}
		}
	}
	switch s.Outcome {
	case Ack:
		q.totals[msgstat.Acknowledged] += uint64(n)
	case Return:
		q.takeBack(s.Ranges)
	case Cut:
		q.lead.verify()
	}
	if q.groups != nil {
		q.groups.settled(s)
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
		if c.restraint != unrestrained && n > 0 {
			q.isolation.settled(c)
		}
		q.consumers.makeReady(c)
		if c == q.consumers.active && (!c.attached || q.consumers.outranked) && c.unacked == 0 && !q.waitsForLostConsumer(c) {
			q.consumers.promote()
		}
	}
	switch {
	case s.Done == nil:
	case len(s.Ranges) == 0 && s.Outcome == Ack && !q.opts.Replicated:
		// only waits for earlier settlements to be handled
		s.Done()
	default:
		q.log.commitAs(s.Lazy, func(err error) {
			if err != nil && s.Failed != nil {
				s.Failed(err)
			}
			s.Done()
		})
	}
}

// takeBack requeues deliveries that never reached a client. They keep a clear redelivered flag only
// if no later message was seen or is gone. That preserves the guarantee that unflagged messages
// arrive in order.
func (q *Queue) takeBack(ranges []Range) {
	highestFirst := func(a, b Range) int { return cmp.Compare(b.First, a.First) }
	for _, r := range slices.SortedFunc(slices.Values(ranges), highestFirst) {
		l := q.backlog.of(r.First)
		if r.Last+1 >= l.seen { // nothing after r was seen, but a part of r may have been
			unseen := l.unseenFrom(r)
			if unseen <= r.Last {
				q.requeue(Range{unseen, r.Last}, false, Return)
			}
			// A claimed message can lie above curOff.
			if l.seen = min(unseen, l.curOff); unseen == l.begin {
				l.seen = min(l.found, l.curOff)
			}
			if r.Last = unseen - 1; unseen == r.First {
				continue
			}
		}
		q.requeue(r, true, Return)
	}
}

// unseenFrom returns the offset after the last redelivered message of r, or r.First if there is
// none.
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

// requeue makes the live messages of r ready or delayed, and discards those over the delivery
// limit. again sets their redelivered flag.
func (q *Queue) requeue(r Range, again bool, how Outcome) {
	l := q.backlog.of(r.First)
	var exhausted []Range
	l.eachLive(r, func(b *memBlock, lo, hi uint32) {
		if again {
			b.touch()
			b.redelivered.setRange(lo, hi, b.count)
		}
		switch kept := q.retries.recall(b, lo, hi); {
		case len(kept) > 0 && !how.byClient():
			q.putOff(b, lo, hi, kept, 0)
			q.log.markDirty(b)
		case (q.set.fails(how) || q.set.Retry.delays(how) || (b.annotations != nil && how.byClient())) && !q.lenient():
			exhausted = append(exhausted, q.countFailures(b, lo, hi, how)...)
		default:
			if q.opts.Replicated && how.byClient() {
				q.countFree(b, lo, hi, how)
			}
			l.pushRequeued(b, lo, hi)
		}
		if how.byClient() {
			q.suspect.watch(b, lo, hi)
		}
	})
	for _, r := range exhausted {
		q.deadLetters.drop(r, deadletter.DeliveryLimit)
	}
}

func (q *Queue) lenient() bool { return q.opts.Host.Lenient != nil && q.opts.Host.Lenient() }

// countFailures counts an attempt of each record and requeues or delays it. It returns the
// records that exceed the delivery limit instead.
func (q *Queue) countFailures(b *memBlock, lo, hi uint32, how Outcome) (exhausted []Range) {
	now, retried, fails, before := q.opts.Now(), q.set.Retry.delays(how), q.set.fails(how), q.retries.count
	lost := how == Abandon && q.isolation.applies()
	for i := lo; i <= hi; i++ {
		a := b.failures[i]
		failed := fails && !(lost && q.isolation.spares(b.base+uint64(i), a))
		if fails || retried || q.opts.Replicated {
			a = a.next(failed)
		}
		a.lost = lost
		b.setAttempts(i, a) // also if unchanged: the log keeps retry times only beside counts
		switch at := b.deliveryTime(i, how); {
		case failed && q.set.DeliveryLimit >= 0 && int64(a.failed) > q.set.DeliveryLimit:
			exhausted = appendRange(exhausted, b.offsets(i, i))
		case at > now:
			q.retries.add(b, newRetryTime(at, i))
		case retried:
			q.retries.add(b, newRetryTime(now+q.set.retryDelay(a), i))
		default:
			q.placeAtBack(b, i, a, how)
			b.subqueue.pushRequeued(b, i, i)
		}
	}
	if retried || q.retries.count > before {
		b.subqueue.watchReturned(b, lo, hi)
		if !b.returned {
			b.returned = true
			q.log.returned = append(q.log.returned, b)
		}
	}
	q.log.markDirty(b)
	return exhausted
}

// waitsForLostConsumer reports whether Settings.AwaitsLost applies to c, which may be nil.
func (q *Queue) waitsForLostConsumer(c *Consumer) bool {
	return q.set.AwaitsLost > 0 && c != nil && !c.attached && c.Lost.Load()
}

// setAside delays the deliveries of a lost consumer, which claims them if it returns in time. For
// a single active consumer the whole queue waits instead, see replaceActive.
func (q *Queue) setAside(r Range) {
	until := q.opts.Now() + q.set.AwaitsLost
	q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
		b.touch()
		b.redelivered.setRange(lo, hi, b.count)
		q.putOff(b, lo, hi, q.retries.recall(b, lo, hi), until)
	})
}

// putOff delays each of the records [lo, hi] of b to its time in kept, but at least to until. A
// record without either is ready at once.
func (q *Queue) putOff(b *memBlock, lo, hi uint32, kept map[uint32]int64, until int64) {
	for i := lo; i <= hi; i++ {
		if at := max(kept[i], until); at > 0 {
			q.retries.add(b, newRetryTime(at, i))
		} else {
			b.subqueue.pushRequeued(b, i, i)
		}
	}
	b.subqueue.watchReturned(b, lo, hi)
}

func (l *subqueue) pushRequeued(b *memBlock, lo, hi uint32) {
	if b.reclaimed != nil {
		l.putBack(b, lo, hi)
	} else {
		l.requeued.push(b.offsets(lo, hi))
		b.back.setRange(lo, hi, b.count)
	}
	l.addReady(b, lo, int(hi-lo+1))
	l.watchReturned(b, lo, hi)
}

// watchReturned schedules the expiry of the requeued records [lo, hi] of b.
func (l *subqueue) watchReturned(b *memBlock, lo, hi uint32) {
	if !b.resident() {
		if b.mayExpire {
			b.timed = nil
			if b.overdue == nil {
				l.q.expiry.watch(b, 1) // load it to read the deadlines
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
	q.log.noteGone(b.offsets(lo, hi))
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

// release frees a block whose records are all gone. It withdraws unclaimed writes and deletes the
// rest from the log.
func (q *Queue) release(b *memBlock) {
	q.mark.reserveOffsets(b.end() & serialMask)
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
	for _, s := range b.segments() {
		q.log.discard(s, !s.cancel())
	}
	q.log.dropSpill(b)
	q.pager.countLarge(b, -1)
	q.pager.account(-int64(b.inMemory() + backCost*len(b.places)))
	b.forget()
	b.segs, b.open, b.spill, b.acked, b.redelivered, b.failures = nil, nil, nil, nil, nil, nil
	b.back, b.reclaimed, b.deadLettering, b.owed, b.taken, b.timed = nil, nil, nil, nil, nil, nil
	b.deaths, b.places = nil, nil
	q.annotator.drop(b)
	b.subqueue.idx.released()
}

// consumeIn removes the records [lo, hi] of b, which a consumer is done with.
func (q *Queue) consumeIn(b *memBlock, lo, hi uint32) {
	q.books.leave(ExitConsumed, run{b, lo, hi})
	if tell := q.opts.Events.OnConsumed; tell != nil {
		tell(b.offsets(lo, hi))
	}
	q.undo.remove(b, lo, hi, KeptAcked)
}
