package queue

import (
	"cmp"
	"slices"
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
	// Collect starts a goroutine that calls NextKept until that returns no batch.
	Collect(*Queue)
}

// keeping holds the kept messages of a queue. It exists from Bin.Collect until NextKept finds it empty.
type keeping struct {
	lots   []*lot // in the order in which the bin gets them
	blocks map[*memBlock]bitset
	count  int
	spent  []*memBlock // lost their last live message in this round
}

// lot is kept messages with one reason.
type lot struct {
	reason KeptReason
	ranges []Range
	since  time.Time // when the first one left
	closed bool      // ranges is sorted, and takes no more
	batch  bool      // NextKept returns it as a whole
}

// len returns the number of kept messages. k may be nil.
func (k *keeping) len() int {
	if k == nil {
		return 0
	}
	return k.count
}

// in returns the kept records of b. k may be nil.
func (k *keeping) in(b *memBlock) bitset {
	if k == nil {
		return nil
	}
	return k.blocks[b]
}

// letters returns the records of b that wait for the targets of a dead-letter exchange.
func (b *memBlock) letters() bitset {
	kept := b.subqueue.q.kept.in(b)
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
func (q *Queue) keeps(why KeptReason) bool {
	if why == KeptAcked {
		return q.set.Replay && q.opts.Bin != nil
	}
	return q.set.Undo && q.opts.Bin != nil && !q.set.Frozen
}

// remove is settleIn for messages that the queue may have to keep.
func (q *Queue) remove(b *memBlock, lo, hi uint32, why KeptReason) {
	if q.keeps(why) {
		b.acked.eachOther(lo, hi, func(lo, hi uint32) { q.keep(run{b, lo, hi}, why) })
	} else {
		q.settleIn(b, lo, hi)
	}
}

// keep takes records that no longer count as ready, unacknowledged or dead letters.
func (q *Queue) keep(r run, why KeptReason) {
	q.addKept(r, why, false)
	q.deadLetters.noteDeath(r, keptFlag|deadletter.Reason(why))
}

func (q *Queue) startKeeping() *keeping {
	if q.kept == nil {
		q.kept = &keeping{blocks: map[*memBlock]bitset{}}
		q.hasKept.Store(true)
		q.opts.Bin.Collect(q)
	}
	return q.kept
}

// addKept is keep without a write to the log.
func (q *Queue) addKept(r run, why KeptReason, batch bool) {
	k, b := q.startKeeping(), r.blk
	b.touch()
	b.ackedN += b.acked.setRange(r.lo, r.hi, b.count)
	b.deadLetteringN += int(b.deadLettering.setRange(r.lo, r.hi, b.count))
	set := k.blocks[b]
	k.count += int(set.setRange(r.lo, r.hi, b.count))
	if k.blocks[b] = set; b.live() == 0 && b.sealed {
		k.spent = append(k.spent, b)
	}
	i := slices.IndexFunc(k.lots, func(l *lot) bool { return l.reason == why && l.batch == batch && !l.closed })
	if i < 0 {
		i, k.lots = len(k.lots), append(k.lots, &lot{reason: why, since: time.Now(), batch: batch})
	}
	k.lots[i].ranges = appendRange(k.lots[i].ranges, b.offsets(r.lo, r.hi))
}

// endRound pages out the blocks that only the bin needs.
func (k *keeping) endRound(q *Queue) {
	for _, b := range k.spent {
		q.expiry.deadlines.set(b, 0)
		q.pager.pageOut(b)
	}
	k.spent = nil
}

// recoverKept takes the kept messages out of deadLetters.found, the last batch first.
func (q *Queue) recoverKept() {
	dl := &q.deadLetters
	slices.SortStableFunc(dl.found, func(a, b foundDeath) int {
		return cmp.Or(cmp.Compare(b.reason&batchFlag, a.reason&batchFlag), cmp.Compare(a.order, b.order))
	})
	dl.found = slices.DeleteFunc(dl.found, func(d foundDeath) bool {
		if d.reason&keptFlag == 0 {
			return false
		}
		d.blk.acked.eachOther(d.lo, d.hi, func(lo, hi uint32) {
			d.blk.subqueue.withdraw(d.blk, lo, hi)
			q.addKept(run{d.blk, lo, hi}, KeptReason(d.reason&^(keptFlag|batchFlag)), d.reason&batchFlag != 0)
		})
		d.blk.subqueue.skipGone()
		return true
	})
}

// releaseLot removes the first lot from the log.
func (q *Queue) releaseLot() {
	k := q.kept
	for _, r := range k.lots[0].ranges {
		q.backlog.of(r.First).eachBlock(r, func(b *memBlock, lo, hi uint32) {
			if k.blocks[b].clearRange(lo, hi); k.blocks[b].countRange(0, b.count-1) == 0 {
				delete(k.blocks, b)
			}
			k.count -= int(hi - lo + 1)
			b.deadLettering.clearRange(lo, hi)
			b.deadLetteringN -= int(hi - lo + 1)
			q.deadLetters.tidy(b)
		})
	}
	k.lots = slices.Delete(k.lots, 0, 1)
	q.log.flushAcked() // with the deletions, so that a crash leaves the whole batch or nothing
}

// Undelivered says that Records[i] reaches no queue, so that the bin gets it. Call it only during
// Options.DeadLetter and before Done.
func (l *DeadLetterBatch) Undelivered(i int) {
	if l.queue != nil && !l.refused && l.To == 0 {
		l.queue.deadLetters.orphan(l.at[i], KeptReason(l.Reason))
	}
}

// orphan has dead letters kept once no target is awaited for them any more.
func (dl *deadLetters) orphan(r run, why KeptReason) {
	for i := r.lo; i <= r.hi && dl.q.keeps(why); i++ {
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
		dl.q.keep(run{b, i, i}, why)
	}
	return ok
}

// Shelve is Drop to the queue's clients. But all messages are kept, and Drop follows when the bin
// has them.
func (q *Queue) Shelve() {
	q.post(&item{fn: func() {
		if q.ended() {
			return
		}
		q.endForDeletion(stateShelved)
		q.startKeeping()
		for _, l := range q.backlog.subqueues {
			for i := range l.idx.len() {
				b := l.idx.at(i)
				if b.dead {
					continue
				}
				keep := func(lo, hi uint32) { q.keep(run{b, lo, hi}, KeptDeleted) }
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
