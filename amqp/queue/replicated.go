package queue

import (
	"math/rand/v2"

	"github.com/brokerd/brokerd/amqp/block"
)

// The engine of a replicated queue lives for one epoch. It starts from the committed log and
// delivers only committed messages, so the next engine knows every message that a client holds.
// Clients outlive engines and claim their deliveries from the next one.

// Epoch returns Options.Epoch.
func (q *Queue) Epoch() uint64 { return q.opts.Epoch }

// EngineID identifies the queue's memory of sender numbers. A handoff keeps the ID and a restart
// changes it. An unanswered publication can safely be resent to an engine with the same ID. It is 0
// for a replicated queue, whose log holds the numbers. With Router.Forward resends are not
// detected, so every call returns a new ID.
func (q *Queue) EngineID() uint64 {
	if q.forwarder != nil {
		return newEngineID()
	}
	return q.engineID
}

func newEngineID() uint64 { return rand.Uint64() | 1 }

// pauseForClients pauses the queue until Begin. All recovered messages are ready, but clients may
// claim those below the delivered mark.
func (q *Queue) pauseForClients() {
	if q.opts.Lead != nil {
		q.lead.pauses = q.opts.Lead.Pauses()
	}
	for _, l := range q.backlog.subqueues {
		l.committed = l.next
	}
	q.life.becomeIncoming()
}

// Claim makes messages unacknowledged again that clients received by Get from an earlier engine or
// over a lost connection. For consumers see Consumer.Held. held must be ascending.
//
// void lists the messages that could not be claimed and must not be settled. taken is the part of
// void that is still in the queue, so an earlier acknowledgement of it had no effect. Errors:
// ErrGone, ErrUnavailable.
func (q *Queue) Claim(held []Range) (void, taken []Range, err error) {
	q.call(func() {
		if q.life.ended() {
			err = q.life.refusal()
			return
		}
		if q.life.is(stateMoving) { // see Consume
			err = ErrUnavailable
			return
		}
		_, void = q.backlog.reclaim(held, nil)
		for i, r := range void {
			if q.backlog.foreign(r.Last) {
				taken = append(taken, r)
			} else {
				taken = append(taken, q.backlog.stillLive(void[i:i+1])...)
			}
		}
	})
	return void, taken, err
}

// foreign reports whether an offset is from before the queue lost its mark. A rejoin may have restored
// its message under another.
func (bl *backlog) foreign(offset uint64) bool {
	if offset>>subqueueShift >= uint64(len(bl.subqueues)) {
		return false
	}
	next := bl.of(offset).next
	return max(next, offset)-min(next, offset) > foreignDistance
}

// stillLive returns the messages of list that are not gone.
func (bl *backlog) stillLive(list []Range) (there []Range) {
	for _, r := range list {
		if r.First > r.Last || r.Last>>subqueueShift >= uint64(len(bl.subqueues)) {
			continue
		}
		bl.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
			there = appendRange(there, b.offsets(lo, hi))
		})
	}
	return there
}

// reclaim makes the ready messages of held unacknowledged. It returns their number and the rest of
// held. by is nil for basic.get and cancelled consumers.
//
// Its cost does not depend on the backlog, because it leaves the ready ranges unchanged and only
// sets memBlock.reclaimed.
func (bl *backlog) reclaim(held []Range, by *Consumer) (n int, void []Range) {
	for _, r := range held {
		next := r.First // all lower offsets are handled
		if r.First > r.Last || r.First>>subqueueShift != r.Last>>subqueueShift || r.Last>>subqueueShift >= uint64(len(bl.subqueues)) {
			void = appendRange(void, r)
			continue
		}
		l := bl.of(r.First)
		l.eachBlock(r, func(b *memBlock, lo, hi uint32) {
			bl.q.retries.lend(b, lo, hi)
			for i := lo; i <= hi; i++ {
				if !l.claimable(b, i) {
					continue
				}
				first := i
				for i < hi && l.claimable(b, i+1) {
					i++
				}
				l.reclaimIn(b, first, i)
				bl.q.groups.note(change{b.offsets(first, i), by, true})
				n += int(i - first + 1)
				if from := b.base + uint64(first); from > next {
					void = appendRange(void, Range{next, from - 1})
				}
				next = b.base + uint64(i) + 1
			}
		})
		if next <= r.Last {
			void = appendRange(void, Range{next, r.Last})
		}
	}
	return n, void
}

// claimable reports whether record i of b is ready, and may have been delivered before.
func (l *subqueue) claimable(b *memBlock, i uint32) bool {
	if b.acked.has(i) || b.reclaimed.has(i) {
		return false
	}
	if offset := b.base + uint64(i); offset >= l.curOff {
		return offset < l.committed && l.q.wasDelivered(b, i)
	}
	return b.back.has(i)
}

// reclaimIn makes the ready records [lo, hi] of b unacknowledged.
func (l *subqueue) reclaimIn(b *memBlock, lo, hi uint32) {
	k := int(hi - lo + 1)
	l.q.backlog.claimed = true
	b.reclaimed.setRange(lo, hi, b.count)
	b.back.clearRange(lo, hi)
	for i := lo; i <= hi && len(b.places) > 0; i++ {
		b.clearPlace(i)
	}
	l.unready(b, lo, k)
	l.q.backlog.unackedN += k
	if last := b.base + uint64(hi); last < l.curOff { // a message that came back unseen was seen after all
		b.redelivered.setRange(lo, hi, b.count)
		l.seen = max(l.seen, last+1)
	}
}

// reach returns an offset above all messages that clients may hold.
func (l *subqueue) reach() uint64 {
	end := l.curOff
	for at := l.idx.find(l.curOff); at < l.idx.len(); at++ {
		b := l.idx.at(at)
		b.reclaimed.each(0, b.count-1, func(_, hi uint32) { end = max(end, b.base+uint64(hi)+1) })
	}
	return end
}

// eachLiveBefore calls fn for each record below end that is not gone.
func (l *subqueue) eachLiveBefore(end uint64, fn func(b *memBlock, i uint32)) {
	for at := range l.idx.len() {
		b := l.idx.at(at)
		if b.dead || b.base >= end {
			continue
		}
		for i := range uint32(min(b.end(), end) - b.base) {
			if !b.acked.has(i) {
				fn(b, i)
			}
		}
	}
}

// noteHeld flags all unacknowledged messages as redelivered, because a handoff from a replicated
// queue makes them ready again.
func (bl *backlog) noteHeld() {
	for _, l := range bl.subqueues {
		l.eachLiveBefore(l.reach(), func(b *memBlock, i uint32) {
			if !l.waits(b, i) && !b.redelivered.has(i) {
				b.touch()
				b.redelivered.setRange(i, i, b.count)
			}
		})
	}
}

// describeAllReady describes a replicated subqueue for a handoff, with all live messages as ready.
// It cannot use the requeued ranges, which still include claimed and gone messages.
func (l *subqueue) describeAllReady(number int) MovedSubqueue {
	m := MovedSubqueue{Number: number, Next: l.next, Fresh: l.reach(), Seen: l.seen}
	if l.q.groups != nil { // a blocked group could need a range for each of its messages
		m.Fresh = l.curOff
	}
	l.eachLiveBefore(m.Fresh, func(b *memBlock, i uint32) {
		m.Requeued = appendRange(m.Requeued, b.offsets(i, i))
	})
	return m
}

// putBack makes the records [lo, hi] of b ready. Reclaimed ones are already in a ready range.
func (l *subqueue) putBack(b *memBlock, lo, hi uint32) {
	for i := lo; i <= hi; i++ {
		offset := b.base + uint64(i)
		if b.reclaimed.has(i) {
			b.reclaimed.clearRange(i, i)
		} else {
			l.requeued.push(Range{offset, offset})
		}
		if offset < l.curOff {
			b.back.setRange(i, i, b.count)
		}
	}
}

// passReclaimed advances curOff, which is in b, past gone and reclaimed records. It reports whether
// it reached the end of b. b need not be in memory.
func (l *subqueue) passReclaimed(b *memBlock) bool {
	for l.curOff < b.end() && b.passes(uint32(l.curOff-b.base)) {
		l.curOff++
		l.curPos = -1
	}
	return l.curOff >= b.end()
}

// committed is segmentDone for a replicated queue. A failed write means that leadership is lost.
func (q *Queue) committed(s *segment) {
	if s.err != nil {
		q.stepDown()
		return
	}
	if s.merged != nil {
		return
	}
	l := s.blk.subqueue
	l.committed = max(l.committed, s.desc.Base+uint64(s.desc.Count))
	if !s.blk.dead {
		q.expiry.watch(s.blk, s.desc.MinDeadline)
	}
}

// deliverable reports whether a committed message may be ready.
func (bl *backlog) deliverable() bool {
	for _, l := range bl.subqueues {
		if l.ready > 0 && (!l.requeued.empty() || l.curOff < min(l.next, l.committed) || l.backDue()) {
			return true
		}
	}
	return false
}

// Lead lets an engine verify that its node is still the Raft leader. Its methods do not block.
type Lead interface {
	// ProposeNoop proposes a no-op entry, which only the current leader can commit.
	ProposeNoop()
	// Pauses counts the times that the process was suspended long enough for another node to be
	// elected.
	Pauses() uint32
}

// leadCheck keeps an engine from delivering while it has a reason to doubt that it still leads. The
// runner owns it.
type leadCheck struct {
	q      *Queue
	pauses uint32 // last result of Lead.Pauses
}

// verifyAfterPause calls verify if the process was suspended. Another leader may have
// delivered the ready messages meanwhile.
func (lc *leadCheck) verifyAfterPause() {
	if n := lc.q.opts.Lead.Pauses(); n != lc.pauses {
		lc.pauses = n
		lc.verify()
	}
}

// verify stops deliveries until the log commits another entry. An unreachable node may
// follow a new leader, where its clients may have acknowledged the messages that were just requeued
// here.
func (lc *leadCheck) verify() {
	q := lc.q
	if q.opts.Lead == nil {
		return
	}
	q.life.suspend(verifying)
	q.opts.Lead.ProposeNoop()
	q.log.after(func(err error) {
		if err == nil { // otherwise the epoch has ended
			q.post(&item{fn: func() { q.life.resume(verifying) }})
		}
	})
}

// makePersistent flags all records of b as persistent. Their delivery-mode property is unchanged.
func makePersistent(b *block.Block) {
	for pos := 0; pos < len(b.Records); pos += block.RecordLen(b.Records[pos:]) {
		block.SetPersistent(b.Records[pos:])
	}
	b.Persistent = b.Count
}

// StepDown ends the engine of a replicated queue at the end of its epoch. Waiting publications are
// reported as lost ([Batch.Lose]), since only the next engine knows whether they were committed.
// Later calls fail with ErrUnavailable, and nothing more is replicated. Consumers receive
// Cancelled, after which their handles re-attach them to the next leader. StepDown waits for loads
// in progress.
func (q *Queue) StepDown() {
	q.call(q.stepDown)
	q.pager.loads.Wait()
}

func (q *Queue) stepDown() {
	if q.life.emptied() {
		return
	}
	spilled := q.pager.spilled()
	q.leave(ErrUnavailable, func(*Consumer) bool { return true })
	q.log.deleteSpilled(spilled)
}

// deleteSpilled deletes spilled blocks. They are local to this node, so the replicated log does not
// clean them up.
func (lw *logWriter) deleteSpilled(list []block.Desc) {
	if len(list) > 0 {
		lw.q.opts.Log.Submit(&block.Op{Kind: block.OpDelete, Queue: lw.q.opts.LogID, Remove: list, Lazy: true})
	}
}

// spilled cancels the spills that the log has not claimed, and returns the others.
func (pg *pager) spilled() (list []block.Desc) {
	for _, l := range pg.q.backlog.subqueues {
		for i := range l.idx.len() {
			if b := l.idx.at(i); b.spill != nil && !b.spill.cancel() {
				list = append(list, b.spill.desc)
			}
		}
	}
	return list
}

// Verify calls done, from any goroutine, when the log of a replicated queue has committed another
// entry. That shows that its whole group had no other leader before the call.
func (q *Queue) Verify(done func(error)) {
	q.opts.Lead.ProposeNoop()
	q.log.after(done)
}
