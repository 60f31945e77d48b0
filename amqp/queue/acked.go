package queue

import (
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// The bitmap of a segment's gone records is always written whole, and it has several writers: the
// queue itself, and the queues that store its dead letters (Publication.Source). Their ops reach
// the log in any order, and none may clear a bit that another has set. So each op merges its bits
// into a shared bitmap at the moment when the log claims it.

// ackedBitmap is the shared bitmap of one segment. mu guards its fields.
type ackedBitmap struct {
	mu       sync.Mutex
	acked    bitset   // bits of all claimed ops; always of full length
	failures []uint64 // latest result of appendFailures; replaced, never modified
}

// ackedOp owns an OpGone, which may be part of another op. If the log fails, the bitmap is written
// again.
type ackedOp struct {
	q     *Queue
	blk   *memBlock
	log   *ackedBitmap
	acked bitset // bits to add
	news  bitset // the bits of acked that were not set before; set by Claim
	moves bool   // acked has dead letters, and the op belongs to their target
	op    block.Op
}

// newAckedOp returns an op that adds gone to the stored bitmap of s. It takes ownership of gone.
func (lw *logWriter) newAckedOp(s *segment, gone bitset) *ackedOp {
	q := lw.q
	if s.log == nil {
		s.log = &ackedBitmap{acked: make(bitset, len(gone))}
	}
	failures := s.blk.appendFailures(nil, s)
	s.log.mu.Lock()
	s.log.failures = failures
	if s.blk.deaths != nil { // no op may omit a record's death without recording it as gone
		for i, w := range s.blk.ackedIn(s) {
			s.log.acked[i] |= w
		}
	}
	s.log.mu.Unlock()
	o := &ackedOp{q: q, blk: s.blk, log: s.log, acked: gone}
	o.op = block.Op{Kind: block.OpGone, Queue: q.opts.LogID, Desc: s.desc, Lazy: true, Owner: o}
	return o
}

// Claim implements block.OpOwner.
func (o *ackedOp) Claim(op *block.Op) bool {
	if o.q.log.dropped.Load() {
		return false
	}
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	o.news = make(bitset, len(o.acked))
	for i, w := range o.acked {
		o.news[i] = w &^ o.log.acked[i]
		o.log.acked[i] |= w
	}
	op.Gone = append(slices.Clone(o.log.acked), o.log.failures...)
	// The queue reads a dead letter that has moved until its whole batch is answered.
	op.InUse = o.moves || !slices.Equal(o.log.acked, o.acked)
	return true
}

// undo clears the bits that Claim added, because the enclosing op failed and the records have not
// moved. A second call does nothing.
func (o *ackedOp) undo() {
	if o.news == nil {
		return
	}
	o.log.mu.Lock()
	for i, w := range o.news {
		o.log.acked[i] &^= w
	}
	o.log.mu.Unlock()
	o.news = nil
	o.rewrite()
}

// Done implements block.OpOwner.
func (o *ackedOp) Done(_ *block.Op, err error) {
	if err != nil {
		o.q.log.failures.Add(1)
		o.rewrite()
	}
}

// rewrite schedules another write of the bitmap.
func (o *ackedOp) rewrite() {
	o.q.post(&item{fn: func() {
		if !o.q.life.emptied() {
			o.q.log.markDirty(o.blk)
		}
	}})
}

// flushAcked writes the bitmaps and delivery counts of all dirty blocks. Dead letters are not
// written as gone until their targets have stored them.
func (lw *logWriter) flushAcked() {
	lw.flushReturned()
	for _, b := range lw.dirty {
		b.dirty = false
		lw.prune(b)
		lw.writeAcked(b, true)
	}
	clear(lw.dirty)
	lw.dirty = lw.dirty[:0]
}

// prune deletes the segments of b whose records are all gone, so that one old message does not keep
// its neighbours in the log.
func (lw *logWriter) prune(b *memBlock) {
	if b.dead || !b.sealed || b.inflight > 0 || b.leaving > 0 || len(b.segments()) < 2 {
		return
	}
	var remove []block.Desc
	b.segs = slices.DeleteFunc(b.segs, func(s *segment) bool {
		if !s.stored || !b.mayForget(s.first, s.first+s.n-1) {
			return false
		}
		remove = append(remove, s.desc)
		return true
	})
	if remove != nil {
		b.pruned = true
		lw.q.mark.reserveOffsets(b.end() & serialMask)
		lw.deletes = append(lw.deletes, remove...)
		lw.flushDeletes()
	}
}

// mayForget reports whether the log need not keep any of the records [lo, hi].
func (b *memBlock) mayForget(lo, hi uint32) bool {
	return b.acked.countRange(lo, hi) == hi-lo+1 && b.deadLettering.countRange(lo, hi) == 0
}

// returnPause is how long new retry times are collected before they are written.
var returnPause = 10 * time.Millisecond

// flushReturnedSoon schedules flushReturned.
func (lw *logWriter) flushReturnedSoon() {
	switch {
	case len(lw.returned) == 0 || lw.returning:
	case returnPause == 0:
		lw.flushReturned()
	default:
		lw.returning = true
		lw.q.after(returnPause, func() {
			lw.returning = false
			if !lw.q.life.ended() {
				lw.flushReturned()
			}
		})
	}
}

// flushReturned is flushAcked for the blocks with new retry times. Its writes are not lazy, because
// a crash before them makes the messages ready too early. It also pages the blocks out if needed.
func (lw *logWriter) flushReturned() {
	for _, b := range lw.returned {
		b.returned = false
		lw.writeAcked(b, false)
		lw.q.pager.pageOut(b)
	}
	clear(lw.returned)
	lw.returned = lw.returned[:0]
}

// writeAcked is flushAcked for one block.
func (lw *logWriter) writeAcked(b *memBlock, lazy bool) {
	if b.dead {
		return
	}
	// Bits are only added, so their number shows a change, unless words follow them or a write has
	// failed. Groups flush after each acknowledgement, and must not rewrite every segment for it.
	counted := b.failures == nil && b.deaths == nil && b.deadLetteringN == 0 && lw.failures.Load() == 0
	for _, s := range b.segments() {
		if counted && s.n-s.live() == s.goneN {
			continue
		}
		gone := b.ackedIn(s)
		if s.goneN = gone.countRange(0, s.n-1); s.goneN == 0 && !b.failed(s) {
			continue
		}
		o := lw.newAckedOp(s, gone)
		o.op.Lazy = lazy
		lw.q.opts.Log.Submit(&o.op)
		s.markAcked()
	}
}

// ackedIn returns the records of s that the log may forget.
func (b *memBlock) ackedIn(s *segment) bitset { return b.forgettable(s.first, s.n) }

// forgettable is ackedIn for the n records from index first on.
func (b *memBlock) forgettable(first, n uint32) bitset {
	gone := b.acked.slice(first, n)
	if b.deadLetteringN > 0 {
		for i, w := range b.deadLettering.slice(first, n) {
			gone[i] &^= w
		}
	}
	return gone
}

// keeps reports whether the log must keep record i.
func (b *memBlock) keeps(i uint32) bool { return !b.acked.has(i) || b.deadLettering.has(i) }

// appendFailures appends the words that follow the bitmap of s in the log: delivery counts
// (appendAttempts), retry times (retryWord) and deaths (deathWord).
func (b *memBlock) appendFailures(words []uint64, s *segment) []uint64 {
	words = b.appendAttempts(words, s.first, s.n)
	return b.appendDeaths(b.appendRetries(words, s.first, s.n), s)
}

// failed reports whether a record of s has failed deliveries, or is a dead letter.
func (b *memBlock) failed(s *segment) bool {
	if len(b.deaths) > 0 && b.deadLettering.countRange(s.first, s.first+s.n-1) > 0 {
		return true
	}
	for i := range b.failures {
		if i >= s.first && i < s.first+s.n && b.keeps(i) {
			return true
		}
	}
	return false
}

// restore applies the stored bitmap and the words after it to a recovered block, which has one
// segment. It returns the retry words.
func (b *memBlock) restore(words []uint64) (waiting []uint64) {
	s := b.segs[0]
	n := int(b.count+63) / 64
	b.acked = append(make(bitset, 0, n), words[:min(n, len(words))]...)
	b.ackedN = b.acked.countRange(0, b.count-1)
	s.marked = true
	s.log = &ackedBitmap{acked: b.acked.slice(0, b.count)}
	return b.restoreFailures(words[min(n, len(words)):])
}

// restoreFailures applies the delivery counts among words and returns the retry words.
func (b *memBlock) restoreFailures(words []uint64) (waiting []uint64) {
	for _, w := range words {
		if w&retryWord != 0 {
			waiting = append(waiting, w)
		} else {
			b.restoreAttempt(w)
		}
	}
	return waiting
}
