package queue

import (
	"math/rand/v2"

	"github.com/brokerd/brokerd/amqp/block"
)

// The engine of a replicated queue lives for one reign of its node. It begins with what the log has committed, and everything that it gives
// to clients is committed, so that the next engine, on whichever node, knows of it. Clients outlive engines: they bring along what they hold.

// Epoch returns Options.Reign.
func (q *Queue) Epoch() uint64 { return q.opts.Epoch }

// EngineID names what the queue was when this engine began: a queue that moves keeps it, one that has lost its engine gets another. What was sent to an
// engine and not answered can be sent again to another one of the same lineage, which takes it once. It is 0 for replicated queues, whose log
// knows what it has, and never twice the same for the sequencer of an exchange, which knows no numbers.
func (q *Queue) EngineID() uint64 {
	if q.forwarder != nil {
		return newEngineID()
	}
	return q.engineID
}

func newEngineID() uint64 { return rand.Uint64() | 1 }

// holdForReturn holds a queue still until Begin. What was found in the log is ready, at its old place. What lies below the delivered mark may be with
// clients.
func (q *Queue) holdForReturn() {
	if q.opts.Lead != nil {
		q.pauses = q.opts.Lead.Pauses()
	}
	for _, l := range q.backlog.subqueues {
		l.committed = l.next
	}
	q.state = stateIncoming
}

// returns reports whether s gives messages back to a queue that waits for its clients. That does not wait: a link that was lost again may come back with
// what it held.
func (q *Queue) returns(s *Settlement) bool {
	return q.state == stateIncoming && s.Outcome != Ack && s.Outcome != Drop
}

// Claim takes messages for clients that got them by Get from an earlier engine, or before a link was lost: they count as delivered and not settled
// again. void is what others have by now, or what is gone: its settlement is void. held must be ascending. Errors: ErrGone, ErrUnavailable. For
// those of consumers see Consumer.Held. taken is what of void others have: who has
// settled that and does not know what came of it learns that nothing did.
func (q *Queue) Claim(held []Range) (void, taken []Range, err error) {
	q.call(func() {
		if q.over() {
			err = q.closed()
			return
		}
		if q.state == stateMoving { // see Consume
			err = ErrUnavailable
			return
		}
		_, void = q.backlog.reclaim(held)
		taken = q.backlog.withOthers(void)
	})
	return void, taken, err
}

// withOthers returns those of list that are neither gone nor given up.
func (bl *backlog) withOthers(list []Range) (there []Range) {
	for _, r := range list {
		if r.First > r.Last || r.Last>>subqueueShift >= uint64(len(bl.subqueues)) {
			continue
		}
		bl.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
			for i := lo; i <= hi; i++ {
				if !b.deadLettering.has(i) {
					offset := b.base + uint64(i)
					there = appendRange(there, Range{offset, offset})
				}
			}
		})
	}
	return there
}

// reclaim makes those of held unacknowledged that are ready. It returns their number, and the others.
//
// It takes time for each message and none for those that wait: the ranges of ready messages are not searched. They go on naming what was
// claimed, which is left out when its turn comes (memBlock.reclaimed).
func (bl *backlog) reclaim(held []Range) (n int, void []Range) {
	for _, r := range held {
		next := r.First // all before are dealt with
		if r.First > r.Last || r.First>>subqueueShift != r.Last>>subqueueShift || r.Last>>subqueueShift >= uint64(len(bl.subqueues)) {
			void = appendRange(void, r)
			continue
		}
		l := bl.of(r.First)
		l.eachBlock(r, func(b *memBlock, lo, hi uint32) {
			bl.q.retries.resumeIn(b, lo, hi)
			for i := lo; i <= hi; i++ {
				if !l.claimable(b, i) {
					continue
				}
				first := i
				for i < hi && l.claimable(b, i+1) {
					i++
				}
				l.reclaimIn(b, first, i)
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

// appendRange adds r, which lies behind all of list.
func appendRange(list []Range, r Range) []Range {
	if n := len(list); n > 0 && list[n-1].Last+1 == r.First {
		list[n-1].Last = r.Last
		return list
	}
	return append(list, r)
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

// reclaimIn takes the ready records [lo, hi] of b, for a client that has them.
func (l *subqueue) reclaimIn(b *memBlock, lo, hi uint32) {
	k := int(hi - lo + 1)
	l.q.backlog.claimed = true
	b.reclaimed.setRange(lo, hi, b.count)
	b.back.clearRange(lo, hi)
	for i := lo; i <= hi && len(b.places) > 0; i++ {
		delete(b.places, i)
	}
	l.unready(b, lo, k)
	l.q.backlog.unackedN += k
	if last := b.base + uint64(hi); last < l.curOff { // a message that came back unseen was seen after all
		b.redelivered.setRange(lo, hi, b.count)
		l.seen = max(l.seen, last+1)
	}
}

// reach returns the offset behind all messages that clients may have.
func (l *subqueue) reach() uint64 {
	end := l.curOff
	for at := l.idx.find(l.curOff); at < l.idx.len(); at++ {
		b := l.idx.at(at)
		b.reclaimed.each(0, b.count-1, func(_, hi uint32) { end = max(end, b.base+uint64(hi)+1) })
	}
	return end
}

// eachThere calls fn for the records before end that are not gone.
func (l *subqueue) eachThere(end uint64, fn func(b *memBlock, i uint32)) {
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

// noteHeld has what clients hold marked as delivered before: the queue is not to be replicated any more, and they get it again.
func (bl *backlog) noteHeld() {
	for _, l := range bl.subqueues {
		l.eachThere(l.reach(), func(b *memBlock, i uint32) {
			if !l.waits(b, i) && !b.redelivered.has(i) {
				b.touch()
				b.redelivered.setRange(i, i, b.count)
			}
		})
	}
}

// standing describes the messages of a queue that is not to be replicated any more: all that clients have had, or have, are ready again. The ranges of
// requeued ones do not say that: they go on naming what was claimed, and gone since.
func (l *subqueue) standing(number int) MovedSubqueue {
	m := MovedSubqueue{Number: number, Next: l.next, Fresh: l.reach(), Seen: l.seen}
	l.eachThere(m.Fresh, func(b *memBlock, i uint32) {
		offset := b.base + uint64(i)
		m.Requeued = appendRange(m.Requeued, Range{offset, offset})
	})
	return m
}

// putBack makes the records [lo, hi] of b ready, of which some are still named by a range of ready ones.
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

// passReclaimed moves the fresh messages' beginning, which is in b, beyond what is gone or with clients. It reports whether nothing is left of b. It
// does not need b in memory.
func (l *subqueue) passReclaimed(b *memBlock) bool {
	for l.curOff < b.end() && b.passes(uint32(l.curOff-b.base)) {
		l.curOff++
		l.curPos = -1
	}
	return l.curOff >= b.end()
}

// committed is segmentDone for a replicated queue. A log that fails has another leader, or none.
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

// deliverable reports whether there is something ready that the log has committed.
func (bl *backlog) deliverable() bool {
	for _, l := range bl.subqueues {
		if l.ready > 0 && (!l.requeued.empty() || l.curOff < min(l.next, l.committed) || l.rearDue()) {
			return true
		}
	}
	return false
}

// awaitCommit has g answered once the log has what was published before it came.
func (q *Queue) awaitCommit(g *getCall) {
	if g.asked {
		return
	}
	g.asked = true
	current := func(error) { q.post(&item{fn: func() { g.current = true }}) }
	q.log.after(current)
}

// Lead is a node's time as the leader of replicated queues. Its methods do not wait.
type Lead interface {
	// ProposeNoop has the log get an entry that changes nothing, which only a leader can commit.
	ProposeNoop()
	// Pauses returns a number that grows whenever the process has stood still for so long that there may be another leader.
	Pauses() uint32
}

// doubtAfterPause is doubt if the process has stood still: what waits here may have been delivered and acknowledged elsewhere meanwhile.
func (q *Queue) doubtAfterPause() {
	if n := q.opts.Lead.Pauses(); n != q.pauses {
		q.pauses = n
		q.doubt()
	}
}

// doubt has a replicated queue deliver nothing until its log has committed another entry. A node that cannot be reached may have another leader by now,
// and its clients may have acknowledged there what they had from this one.
func (q *Queue) doubt() {
	if q.opts.Lead == nil {
		return
	}
	q.doubts++
	q.opts.Lead.ProposeNoop()
	q.log.after(func(err error) {
		if err == nil { // else the reign is over
			q.post(&item{fn: func() { q.doubts-- }})
		}
	})
}

// keepAll has the log keep all records of b, whatever their delivery mode.
func keepAll(b *block.Block) {
	for pos := 0; pos < len(b.Records); pos += block.RecordLen(b.Records[pos:]) {
		block.SetPersistent(b.Records[pos:])
	}
	b.Persistent = b.Count
}

// StepDown ends the engine of a replicated queue at the end of its reign. Publishers that wait for it are told so ([Batch.Lose]): what they sent may be
// in the log or not, and the next engine knows. Calls fail with ErrUnavailable from then on, and nothing more goes to the
// log. Consumers are told, so that links forget them; sessions know better. It returns when nothing is being loaded from it any more.
func (q *Queue) StepDown() {
	q.call(q.stepDown)
	q.pager.loads.Wait()
}

func (q *Queue) stepDown() {
	if q.over() {
		return
	}
	spilled := q.pager.spilled()
	q.leave(ErrUnavailable, func(*Consumer) bool { return true })
	q.log.deleteSpilled(spilled)
}

// deleteSpilled deletes what was written only to free memory: the log of a replicated queue does not know of it, as it is this node's alone.
func (lw *logWriter) deleteSpilled(list []block.Desc) {
	if len(list) > 0 {
		lw.q.opts.Log.Submit(&block.Op{Kind: block.OpDelete, Queue: lw.q.opts.LogID, Remove: list, Lazy: true})
	}
}

// spilled returns what was written only to free memory.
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
