package queue

import (
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// logWriter submits the queue's writes to the log: segments, bitmaps and deletions.
type logWriter struct {
	q *Queue
	// dropped cancels the bitmap writes that the log has not claimed yet.
	dropped atomic.Bool
	// failures counts failed deletions and bitmap writes. The log's goroutine increments it.
	failures atomic.Int64

	deletes      []block.Desc
	undeleted    []block.Desc // failed deletions; a retry timer runs while there are any
	dirty        []*memBlock  // blocks whose bitmaps must be written
	ticking      bool         // the timer for dirty is running
	returned     []*memBlock  // blocks with new retry times
	returning    bool         // the timer for returned is running
	unstoredTold int64        // when a failed write was last reported, Unix milliseconds
}

// segmentDone is the runner's part of a segment's commit; its publishers were answered by Done.
func (lw *logWriter) segmentDone(s *segment) {
	q := lw.q
	b := s.blk
	b.inflight--
	if s.desc.Spill {
		q.pager.spilling--
	}
	if s.keys != nil {
		q.deduplicator.segmentDone(q, s)
	}
	if q.opts.Replicated && !s.desc.Spill {
		q.committed(s)
	}
	if b.dead || q.over() {
		return
	}
	if b.open == s {
		b.open = nil
	}
	switch {
	case s.err == nil:
		s.stored = true
		s.merged = nil
		s.waiters, s.records = nil, nil
		s.op = block.Op{}
	case s.desc.Spill:
		b.spill = nil
		q.logError("a block could not be written out to free memory", b, s.err)
		return
	case s.merged != nil: // the log still has the segments that it should have replaced
		b.replace(s, s.merged)
		lw.markDirty(b) // their bitmaps are still the old ones
		q.logError("small blocks could not be merged", b, s.err)
		q.pager.pageOut(b)
		return
	default:
		q.origins.unstored()
		lw.discard(s, false) // its bitmap may have been stored
		b.replace(s, nil)
		if q.due(&lw.unstoredTold) {
			q.logError("messages could not be stored; they stay in memory and their publishers were told", b, s.err)
		}
		return
	}
	lw.merge(b)
	q.pager.pageOut(b)
}

// replace puts others in the place of s.
func (b *memBlock) replace(s *segment, others []*segment) {
	if i := slices.Index(b.segs, s); i >= 0 {
		b.segs = slices.Replace(b.segs, i, i+1, others...)
	}
	b.covered -= s.n
	for _, o := range others {
		b.covered += o.n
	}
}

// markDirty schedules a write of b's bitmaps.
func (lw *logWriter) markDirty(b *memBlock) {
	if (b.ackedN > 0 || len(b.failures) > 0) && len(b.segs) > 0 && !b.dirty {
		b.dirty = true
		lw.dirty = append(lw.dirty, b)
		lw.tick()
	}
}

// maxSegments is how many stored segments a block may have before they are merged into one.
const maxSegments = 64

// merge replaces the stored segments of b by one when there are many of them, so that a backlog that came in slowly costs
// the log no more than one that came in fast.
func (lw *logWriter) merge(b *memBlock) {
	if b.inflight > 0 || !b.resident() || b.tail != nil || b.leaving > 0 {
		return
	}
	if len(b.segs) < maxSegments && (!b.sealed || len(b.segs) < 2 || b.subqueue.near(b)) {
		return
	}
	first, last := b.segs[0], b.segs[len(b.segs)-1]
	n := last.first + last.n - first.first
	end := len(b.buf)
	if last.first+last.n < b.count {
		end = b.position(last.first + last.n)
	}
	s := &segment{q: lw.q, blk: b, first: first.first, pos: first.pos, n: n, state: segmentClosed, merged: b.segs}
	s.records = b.buf[s.pos:end]
	s.desc = block.Desc{Base: b.base + uint64(s.first), Count: n, Size: uint32(end - s.pos)}
	for pos := s.pos; pos < end; pos += block.RecordLen(b.buf[pos:]) {
		r := b.buf[pos:]
		if block.FlagsOf(r)&block.Persistent != 0 {
			s.desc.Persistent++
		}
		s.desc.Bodies += uint32(block.BodyLenOf(r))
		if d := block.DeadlineOf(r); d != 0 && (s.desc.MinDeadline == 0 || d < s.desc.MinDeadline) {
			s.desc.MinDeadline = d
		}
	}
	remove := make([]block.Desc, len(b.segs))
	for i, o := range b.segs {
		remove[i] = o.desc
	}
	b.segs = []*segment{s}
	b.covered = n
	b.inflight++
	if gone := b.ackedIn(s); gone.countRange(0, n-1) > 0 || b.failed(s) {
		s.with = []*block.Op{&lw.newAckedOp(s, gone).op} // the replaced bitmaps go with their blocks
		s.marked = true
	}
	s.submit(block.OpReplace, remove)
}
