package queue

import (
	"cmp"
	"container/heap"
	"slices"
)

// Retry says which requeued messages are delayed before their next delivery, and for how long.
type Retry struct {
	Failed   bool // delay after basic.reject, or when the consumer's channel closed
	Returned bool // delay after basic.nack or basic.recover
	// Min is the delay in milliseconds for each failed delivery of the message, Max the longest
	// delay.
	Min, Max int64
}

// delays reports whether the outcome delays a message.
func (r *Retry) delays(how Outcome) bool {
	return (how == Requeue || how == Abandon) && r.Failed || how == Release && r.Returned
}

// after returns the delay in milliseconds for a message with the given number of failures.
func (r *Retry) after(failures uint32) int64 {
	if n := int64(max(failures, 1)); r.Min <= r.Max/n {
		return n * r.Min
	}
	return r.Max
}

// retries holds the delayed messages. They are neither ready nor unacknowledged. Like ready ones
// they expire, count for limits and are purged.
//
// Only their retry times stay in memory, eight bytes each. The log stores the times with the
// delivery counts (memBlock.appendFailures), so they survive a restart or a failover.
type retries struct {
	q      *Queue
	blocks retryHeap
	count  int
	bytes  int64 // body bytes, valid while backlog.countBytes is set
}

// blockRetries holds the delayed records of one block.
type blockRetries struct {
	blk   *memBlock
	waits bitset
	// times is ascending. A record that is removed early keeps its entry here but leaves waits.
	times  []retryTime
	heapAt int
	lent   bool // times may have entries that retries.lend has kept
}

// retryTime is when a record is to be ready again: Unix milliseconds above retryIndexBits, and its
// index in the block below.
type retryTime uint64

const (
	// retryIndexBits is the width of a record index. A block has at most about 2,000 records.
	retryIndexBits = 21
	// retryWord flags a retry time among the words after a stored bitmap. Older releases read it as
	// the failure count of a record beyond the block and skip it.
	retryWord   = 1 << 63
	maxRetryAt  = 1<<(63-retryIndexBits) - 1
	maxRetryRec = 1<<retryIndexBits - 1
)

func newRetryTime(at int64, i uint32) retryTime {
	return retryTime(min(max(at, 0), maxRetryAt))<<retryIndexBits | retryTime(i)
}

func (t retryTime) at() int64     { return int64(t >> retryIndexBits) }
func (t retryTime) index() uint32 { return uint32(t & maxRetryRec) }

// retryHeap is a min-heap of blocks by their earliest retry time.
type retryHeap []*blockRetries

func (h retryHeap) Len() int           { return len(h) }
func (h retryHeap) Less(i, j int) bool { return h[i].times[0] < h[j].times[0] }
func (h retryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapAt, h[j].heapAt = i, j
}

// Push implements heap.Interface.
func (h *retryHeap) Push(x any) {
	b := x.(*blockRetries)
	b.heapAt = len(*h)
	*h = append(*h, b)
}

// Pop implements heap.Interface.
func (h *retryHeap) Pop() any {
	last := len(*h) - 1
	b := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return b
}

// ShiftRetries adds ms to the retry times in [MovedBlock].Failures, to correct for the sender's
// clock.
func ShiftRetries(words []uint64, ms int64) {
	for i, w := range words {
		if t := retryTime(w &^ retryWord); w&retryWord != 0 {
			words[i] = retryWord | uint64(newRetryTime(t.at()+ms, t.index()))
		}
	}
}

// add delays the record of b that t names. It must not count as ready or unacknowledged.
func (rt *retries) add(b *memBlock, t retryTime) {
	r := b.retries
	if r == nil {
		r = &blockRetries{blk: b}
		b.retries = r
	}
	i := t.index()
	r.waits.setRange(i, i, b.count)
	at, _ := slices.BinarySearch(r.times, t)
	r.times = slices.Insert(r.times, at, t)
	switch {
	case len(r.times) == 1:
		heap.Push(&rt.blocks, r)
	case at == 0:
		heap.Fix(&rt.blocks, r.heapAt)
	}
	rt.tally(b, i, 1)
	rt.q.groups.note(change{Range: b.offsets(i, i)})
}

// end removes the delayed records [lo, hi] of b.
func (rt *retries) end(b *memBlock, lo, hi uint32) {
	b.touch()
	b.retries.waits.clearRange(lo, hi)
	rt.tally(b, lo, -int(hi-lo+1))
	rt.q.groups.note(change{Range: b.offsets(lo, hi)})
}

// tally counts n records of b from index lo as delayed. A negative n subtracts them.
func (rt *retries) tally(b *memBlock, lo uint32, n int) { tally(&rt.count, &rt.bytes, b, lo, n) }

// tally adds n records of b from index lo to count and, with backlog.countBytes, their body bytes
// to bytes. A negative n subtracts them.
func tally(count *int, bytes *int64, b *memBlock, lo uint32, n int) {
	*count += n
	switch {
	case *count == 0:
		*bytes = 0 // reset the error of estimates
	case !b.subqueue.q.backlog.countBytes:
	case n > 0:
		*bytes += bodiesOf(b, lo, n)
	default:
		*bytes -= bodiesOf(b, lo, -n)
	}
}

// delayed reports whether record i waits for its next delivery.
func (b *memBlock) delayed(i uint32) bool { return b.retries != nil && b.retries.waits.has(i) }

// next returns the time of the next retry, 0 if there is none.
func (rt *retries) next() int64 {
	if len(rt.blocks) == 0 {
		return 0
	}
	return max(1, rt.blocks[0].times[0].at())
}

// span returns the times of the first and the last retry, or zeros.
func (rt *retries) span() (first, last int64) {
	for _, r := range rt.blocks {
		waits := func(t retryTime) bool { return r.waits.has(t.index()) }
		if i := slices.IndexFunc(r.times, waits); i >= 0 {
			k := len(r.times) - 1
			for !waits(r.times[k]) {
				k--
			}
			first, last = min(cmp.Or(first, maxRetryAt), r.times[i].at()), max(last, r.times[k].at())
		}
	}
	return first, last
}

// serve makes the messages that are due ready at their old positions.
func (rt *retries) serve(now int64) {
	for len(rt.blocks) > 0 && rt.blocks[0].times[0].at() <= now {
		r := rt.blocks[0]
		var due bitset
		n := 0
		for ; n < len(r.times) && r.times[n].at() <= now; n++ {
			if i := r.times[n].index(); r.waits.has(i) {
				due.setRange(i, i, r.blk.count)
			}
		}
		rt.resume(r, due, 0, r.blk.count-1)
		r.times = r.times[n:]
		rt.trimmed(r)
	}
}

// resume makes the members of list within [lo, hi] ready. They must be delayed.
func (rt *retries) resume(r *blockRetries, list bitset, lo, hi uint32) {
	list.each(lo, hi, func(lo, hi uint32) {
		rt.end(r.blk, lo, hi)
		r.blk.subqueue.pushRequeued(r.blk, lo, hi)
	})
}

// resumeIn ends the delay of the records within [lo, hi] of b.
func (rt *retries) resumeIn(b *memBlock, lo, hi uint32) {
	rt.lend(b, lo, hi)
	rt.recall(b, lo, hi)
}

// lend makes the delayed records within [lo, hi] of b ready, so that a client can claim them. It
// keeps their times, because a node also claims deliveries only to give them back.
func (rt *retries) lend(b *memBlock, lo, hi uint32) {
	if r := b.retries; r != nil && r.waits.countRange(lo, hi) > 0 {
		rt.resume(r, slices.Clone(r.waits), lo, hi)
		r.lent = true
	}
}

// recall removes and returns the times that lend has kept for the records [lo, hi] of b, by index.
// The records must not be delayed. Call it before they are delayed again.
func (rt *retries) recall(b *memBlock, lo, hi uint32) map[uint32]int64 {
	r := b.retries
	if r == nil || !r.lent {
		return nil
	}
	kept := make(map[uint32]int64)
	r.times = slices.DeleteFunc(r.times, func(t retryTime) bool {
		within := lo <= t.index() && t.index() <= hi
		if within {
			kept[t.index()] = t.at()
		}
		return within
	})
	rt.trimmed(r)
	return kept
}

// trimmed restores the heap order after times were removed from r.
func (rt *retries) trimmed(r *blockRetries) {
	if len(r.times) == 0 {
		rt.forget(r)
	} else {
		heap.Fix(&rt.blocks, r.heapAt)
	}
}

// forget forgets the times of a block.
func (rt *retries) forget(r *blockRetries) {
	heap.Remove(&rt.blocks, r.heapAt)
	r.blk.retries = nil
}

// release forgets the dead block b.
func (rt *retries) release(b *memBlock) {
	if r := b.retries; r != nil {
		r.waits.each(0, b.count-1, func(lo, hi uint32) { rt.end(b, lo, hi) })
		rt.forget(r)
	}
}

// purge removes all delayed messages and returns their number.
func (rt *retries) purge(mode purgeMode) int {
	n := rt.count
	for _, r := range slices.Clone(rt.blocks) {
		r.waits.each(0, r.blk.count-1, func(lo, hi uint32) {
			rt.end(r.blk, lo, hi)
			rt.q.purgeRun(r.blk, lo, hi, mode)
		})
	}
	return n
}

// sumBodies returns the body bytes of the delayed messages.
func (rt *retries) sumBodies() (n int64) {
	for _, r := range rt.blocks {
		r.waits.each(0, r.blk.count-1, func(lo, hi uint32) { n += bodiesOf(r.blk, lo, int(hi-lo+1)) })
	}
	return n
}

// appendRetries appends a word for each delayed record in [first, first+n), with indexes relative
// to first.
func (b *memBlock) appendRetries(words []uint64, first, n uint32) []uint64 {
	if b.retries == nil {
		return words
	}
	for _, t := range b.retries.times {
		if i := t.index(); i >= first && i < first+n && b.retries.waits.has(i) {
			words = append(words, retryWord|uint64(t)-uint64(first))
		}
	}
	return words
}

// restore applies a word from appendRetries to a ready record, unless its time has passed. The
// record stays in its ready range, see memBlock.reclaimed. It reports whether the record is now
// delayed.
func (rt *retries) restore(b *memBlock, word uint64) bool {
	t := retryTime(word &^ retryWord)
	i := t.index()
	if t.at() <= rt.q.opts.Now() || i >= b.count || b.acked.has(i) || b.delayed(i) {
		return false
	}
	b.reclaimed.setRange(i, i, b.count)
	b.back.clearRange(i, i)
	rt.add(b, t)
	return true
}
