package queue

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/deadletter"
)

// With Settings.Undo or Replay, a message that leaves the queue is kept: it stays in the log until
// Options.Bin has taken it (kept_batch.go). Its block and the log treat it as a dead letter, so it
// survives a crash and is never delivered again. But it is in no count of the queue, and no limit,
// deletion or other dead letter waits for it.

// KeptReason says how a kept message has left. Logs store these numbers. The first ones are the
// reasons for dead letters.
type KeptReason uint8

// The reasons.
const (
	KeptRejected KeptReason = iota + 1
	KeptExpired
	KeptOverflow
	KeptExhausted
	KeptPurged
	KeptDeleted
	KeptAcked
)

// The death of a kept message has keptFlag in its reason. It gets a second one that also has
// batchFlag when it enters a batch.
const keptFlag, batchFlag deadletter.Reason = 1 << 6, 1 << 7

// Bin takes the kept messages of one queue. The runner calls it, so it must not block.
type Bin interface {
	// Collect starts a goroutine that calls UndoBuffer.Next until that returns no batch.
	Collect(*Queue)
}

// UndoBuffer holds the kept messages of a queue until its Bin has them. The exported methods are for
// the bin, and safe for concurrent use.
type UndoBuffer struct {
	q       *Queue
	used    atomic.Bool // the bin has collected at some time
	awaited atomic.Bool // see Awaited

	// The runner owns the remaining fields.
	lots   []*lot               // in the order in which the bin gets them
	blocks map[*memBlock]bitset // not nil from Bin.Collect until Next finds nothing
	count  int
	spent  []*memBlock // lost their last live message in this round
}

// Undo returns the queue's undo buffer.
func (q *Queue) Undo() *UndoBuffer { return &q.undo }

// lot is kept messages with one reason.
type lot struct {
	reason KeptReason
	ranges []Range
	since  time.Time // when the first one left
	closed bool      // ranges is sorted, and takes no more
	batch  bool      // Next returns it as a whole
}

// in returns the kept records of b.
func (u *UndoBuffer) in(b *memBlock) bitset { return u.blocks[b] }

// letters returns the records of b that wait for the targets of a dead-letter exchange.
func (b *memBlock) letters() bitset {
	kept := b.subqueue.q.undo.in(b)
	if kept == nil {
		return b.deadLettering
	}
	rest := slices.Clone(b.deadLettering)
	for i := range min(len(rest), len(kept)) {
		rest[i] &^= kept[i]
	}
	return rest
}

// keeps reports whether messages that leave for a reason go to the bin.
func (u *UndoBuffer) keeps(why KeptReason) bool {
	q := u.q
	if why == KeptAcked {
		return q.set.Replay && q.opts.Bin != nil
	}
	return q.set.Undo && q.opts.Bin != nil && q.may(keepForUndo)
}

// remove is settleIn for messages that the queue may have to keep.
func (u *UndoBuffer) remove(b *memBlock, lo, hi uint32, why KeptReason) {
	if u.keeps(why) {
		b.acked.eachOther(lo, hi, func(lo, hi uint32) { u.keep(run{b, lo, hi}, why) })
	} else {
		u.q.settleIn(b, lo, hi)
	}
}

// keep takes records that no longer count as ready, unacknowledged or dead letters.
func (u *UndoBuffer) keep(r run, why KeptReason) {
	u.add(r, why, false)
	u.q.deadLetters.noteDeath(r, keptFlag|deadletter.Reason(why))
}

// callBin makes sure that the bin is collecting.
func (u *UndoBuffer) callBin() {
	if u.blocks == nil {
		u.blocks = map[*memBlock]bitset{}
		u.used.Store(true)
		u.q.opts.Bin.Collect(u.q)
	}
}

// reset forgets all kept messages. The next one calls the bin again.
func (u *UndoBuffer) reset() { u.lots, u.blocks, u.count, u.spent = nil, nil, 0, nil }

// add is keep without a write to the log.
func (u *UndoBuffer) add(r run, why KeptReason, batch bool) {
	u.callBin()
	b := r.blk
	b.touch()
	b.ackedN += b.acked.setRange(r.lo, r.hi, b.count)
	b.deadLetteringN += int(b.deadLettering.setRange(r.lo, r.hi, b.count))
	set := u.blocks[b]
	u.count += int(set.setRange(r.lo, r.hi, b.count))
	u.blocks[b] = set
	if b.live() == 0 && b.sealed {
		u.spent = append(u.spent, b)
	}
	i := slices.IndexFunc(u.lots, func(l *lot) bool { return l.reason == why && l.batch == batch && !l.closed })
	if i < 0 {
		i, u.lots = len(u.lots), append(u.lots, &lot{reason: why, since: time.Now(), batch: batch})
	}
	u.lots[i].ranges = appendRange(u.lots[i].ranges, b.offsets(r.lo, r.hi))
}

// endRound pages out the blocks that only the bin needs.
func (u *UndoBuffer) endRound() {
	for _, b := range u.spent {
		u.q.expiry.deadlines.set(b, 0)
		u.q.pager.pageOut(b)
	}
	u.spent = nil
}

// recover takes the kept messages out of deadLetters.found, the last batch first.
func (u *UndoBuffer) recover() {
	dl := &u.q.deadLetters
	slices.SortStableFunc(dl.found, func(a, b foundDeath) int {
		return cmp.Or(cmp.Compare(b.reason&batchFlag, a.reason&batchFlag), cmp.Compare(a.order, b.order))
	})
	dl.found = slices.DeleteFunc(dl.found, func(d foundDeath) bool {
		if d.reason&keptFlag == 0 {
			return false
		}
		d.blk.acked.eachOther(d.lo, d.hi, func(lo, hi uint32) {
			d.blk.subqueue.withdraw(d.blk, lo, hi)
			u.add(run{d.blk, lo, hi}, KeptReason(d.reason&^(keptFlag|batchFlag)), d.reason&batchFlag != 0)
		})
		d.blk.subqueue.skipGone()
		return true
	})
}

// releaseLot removes the first lot from the log.
func (u *UndoBuffer) releaseLot() {
	for _, r := range u.lots[0].ranges {
		u.q.backlog.of(r.First).eachBlock(r, func(b *memBlock, lo, hi uint32) {
			u.blocks[b].clearRange(lo, hi)
			if u.blocks[b].countRange(0, b.count-1) == 0 {
				delete(u.blocks, b)
			}
			u.count -= int(hi - lo + 1)
			b.deadLettering.clearRange(lo, hi)
			b.deadLetteringN -= int(hi - lo + 1)
			u.q.deadLetters.tidy(b)
		})
	}
	u.lots = slices.Delete(u.lots, 0, 1)
	u.q.log.flushAcked() // with the deletions, so that a crash leaves the whole batch or nothing
}

// Undelivered says that Records[i] reaches no queue, so that the bin gets it. Call it only during
// Router.DeadLetter and before Done.
func (l *DeadLetterBatch) Undelivered(i int) {
	if l.queue != nil && !l.refused && l.To == 0 {
		l.queue.deadLetters.orphan(l.at[i], KeptReason(l.Reason))
	}
}

// orphan has dead letters kept once no target is awaited for them any more.
func (dl *deadLetters) orphan(r run, why KeptReason) {
	for i := r.lo; i <= r.hi && dl.q.undo.keeps(why); i++ {
		if dl.orphans == nil {
			dl.orphans = map[uint64]KeptReason{}
		}
		dl.orphans[r.blk.base+uint64(i)] = why
	}
}

// keepOrphan reports whether record i of b, which ends as a dead letter, is kept.
func (dl *deadLetters) keepOrphan(b *memBlock, i uint32) bool {
	why, ok := dl.orphans[b.base+uint64(i)]
	if ok {
		if delete(dl.orphans, b.base+uint64(i)); len(dl.orphans) == 0 {
			dl.orphans = nil
		}
		dl.q.undo.keep(run{b, i, i}, why)
	}
	return ok
}

// Shelve is Drop to the queue's clients. But all messages are kept, and Drop follows when the bin
// has them.
func (q *Queue) Shelve() {
	q.post(&item{fn: func() {
		if q.life.ended() {
			return
		}
		q.endForDeletion(stateShelved)
		q.undo.callBin()
		for _, l := range q.backlog.subqueues {
			for i := range l.idx.len() {
				b := l.idx.at(i)
				if b.dead {
					continue
				}
				keep := func(lo, hi uint32) { q.undo.keep(run{b, lo, hi}, KeptDeleted) }
				q.retries.release(b)
				b.letters().each(0, b.count-1, keep)
				b.acked.eachOther(0, b.count-1, keep)
			}
			l.count(-l.ready)
		}
		dl := &q.deadLetters
		q.backlog.unackedN, dl.count, dl.senders, dl.drops, dl.unrouted = 0, 0, nil, nil, nil
	}})
}
