package queue

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// logWriter submits the queue's writes to the log: segments, bitmaps and deletions.
type logWriter struct {
	q *Queue
	// dropped cancels the bitmap writes that the log has not claimed yet.
	dropped atomic.Bool
	// failures counts failed deletions and bitmap writes. The log's goroutine increments it.
	failures atomic.Int64

	grace        grace
	lazy         lazyPuts
	lingersUntil int64          // Due of the last segment that lingered
	refused      *refusedWrites // nil unless the log refuses writes that are repeated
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
	if s.err != nil && s.repeated {
		lw.segmentRefused(s)
		return
	}
	if s.err == nil && lw.refused != nil {
		lw.accepted(s)
	}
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
	} else if s.awaited && !q.life.ended() {
		b.subqueue.written(s)
	}
	if b.dead || q.life.emptied() {
		return
	}
	if b.open == s {
		b.open = nil
	}
	switch {
	case s.err == nil:
		s.stored = true
		*s.segmentWrite = segmentWrite{} // the log may still point to op
		s.segmentWrite = noWrite
	case s.desc.Spill:
		b.spill = nil
		if q.due(&lw.unstoredTold) {
			q.logError("a block could not be written out to free memory", b, s.err)
		}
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
		b.nacked = true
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
		o.goneN = 0 // the bitmap of s may have overwritten that of o
	}
}

// markDirty schedules a write of b's bitmaps.
func (lw *logWriter) markDirty(b *memBlock) {
	if (b.ackedN > 0 || len(b.failures) > 0) && b.inLog() && !b.dirty {
		b.dirty = true
		lw.dirty = append(lw.dirty, b)
		lw.tick()
	}
}

// maxSegments is how many stored segments a block may have before they are merged into one.
const maxSegments = 64

// merge replaces the stored segments of b by one when there are many of them, so that a backlog
// that came in slowly costs the log no more than one that came in fast.
func (lw *logWriter) merge(b *memBlock) {
	if b.inflight > 0 || !b.resident() || b.tail != nil || b.leaving > 0 || b.pruned {
		return
	}
	if len(b.segs) < maxSegments && (!b.sealed || len(b.segs) < 2 || b.subqueue.near(b)) || !lw.q.mayCopy() {
		return
	}
	if lw.staysApart(b) {
		b.fold()
		return
	}
	first, last := b.segs[0], b.segs[len(b.segs)-1]
	n := last.first + last.n - first.first
	end := len(b.buf)
	if last.first+last.n < b.count {
		end = b.position(last.first + last.n)
	}
	lw.writeAsOne(b, first.first, n, first.pos, b.buf[first.pos:end])
}

// writeAsOne replaces all segments of b, which must be stored, by one that covers them. It has the n
// records from index first and byte position at on.
func (lw *logWriter) writeAsOne(b *memBlock, first, n uint32, at int, records []byte) {
	s := &segment{q: lw.q, blk: b, first: first, pos: at, n: n, state: segmentClosed, segmentWrite: &segmentWrite{records: records}}
	if len(b.segs) > 0 {
		s.merged = b.segs
	}
	s.desc = block.Desc{Base: b.base + uint64(first), Count: n, Size: uint32(len(records) + len(b.tail))}
	for pos := 0; pos < len(records); pos += block.RecordLen(records[pos:]) {
		r := records[pos:]
		if block.FlagsOf(r)&block.Persistent != 0 {
			s.desc.Persistent++
		}
		s.desc.Bodies += uint32(block.BodyLenOf(r))
		s.desc.MinDeadline = earlier(s.desc.MinDeadline, block.DeadlineOf(r))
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

// staysApart reports whether the segments of b, which are several, are too large to be worth writing
// again. The first does not count, because it may be the result of a merge.
func (lw *logWriter) staysApart(b *memBlock) bool {
	log, copies := lw.q.opts.Log.(block.CopyingLog)
	if !copies || b.covered < b.count { // without a merge, it would be spilled
		return false
	}
	return (b.size-b.segs[1].pos)/(len(b.segs)-1) >= log.MergeBelow()
}

// commit writes all pending bitmaps and deletions. It calls done, from any goroutine, when they are
// durable or one has failed.
func (lw *logWriter) commit(done func(error)) { lw.commitAs(false, done) }

// commitAs is commit with a choice of block.Op.Lazy.
func (lw *logWriter) commitAs(lazy bool, done func(error)) {
	q := lw.q
	b := &barrier{q: q, before: lw.failures.Load(), done: done} // read before an op can fail
	if !lazy && q.books.losses.pending() {
		b.losses = q.books.losses.seal()
	}
	lw.deleteAgain()
	lw.flushAcked()
	lw.flushDeletes()
	q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: q.opts.LogID, Lazy: lazy, Owner: b})
}

// after calls done, from any goroutine, when all earlier ops are durable or have failed.
func (lw *logWriter) after(done func(error)) {
	b := &barrier{q: lw.q, before: lw.failures.Load(), done: done}
	lw.q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: lw.q.opts.LogID, Owner: b})
}

// barrier owns an OpBarrier. The log completes a queue's ops in order, so logWriter.failures
// includes all earlier ops when Done is called.
type barrier struct {
	q      *Queue
	before int64 // logWriter.failures before the ops that the barrier covers
	done   func(error)
	losses *sealedLosses // may be nil
}

// errNotWritten means that a deletion failed and will be retried.
var errNotWritten = errors.New("not all deletions are stored")

func (b *barrier) Claim(*block.Op) bool { return true }

func (b *barrier) Done(_ *block.Op, err error) {
	if err == nil && b.q.log.failures.Load() != b.before {
		err = errNotWritten
	}
	if err != nil && b.q.opts.Replicated {
		err = ErrUnavailable // the next leader knows
	}
	if b.losses != nil {
		b.losses.done(err)
	}
	b.done(err)
}

// cancelSettled withdraws the unclaimed segments of b that overlap [lo, hi] and have no live
// record.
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

// discard schedules the deletion of s. The ops of a queue apply in order, so a claimed segment is
// deleted after its write. A withdrawn one leaves only its bitmap and the segments that it was to
// replace.
func (lw *logWriter) discard(s *segment, claimed bool) {
	if claimed || s.marked {
		lw.deletes = append(lw.deletes, s.desc)
	}
	for _, old := range s.merged {
		lw.deletes = append(lw.deletes, old.desc)
	}
}

// dropSpill withdraws or deletes the spilled copy of b.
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

// flushDeletes submits the scheduled deletions as lazy ops.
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

// deletion owns an OpDelete. A failed one is retried, so that acknowledged messages do not return
// after a restart.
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

// retryDelay is the time before a failed log operation is retried.
var retryDelay = time.Second

// retry schedules another attempt to delete remove.
func (lw *logWriter) retry(remove []block.Desc) {
	q := lw.q
	if q.life.emptied() {
		return
	}
	lw.undeleted = append(lw.undeleted, remove...)
	if len(lw.undeleted) > len(remove) {
		return // the timer runs
	}
	q.after(retryDelay, lw.deleteAgain)
}

func (lw *logWriter) deleteAgain() {
	lw.deletes = append(lw.deletes, lw.undeleted...)
	lw.undeleted = nil
}

// ackedDelay is how long acknowledgements stay in memory before they are written as bitmaps. Most
// blocks are fully acknowledged by then and are deleted instead.
const ackedDelay = 200 * time.Millisecond

// tick schedules flushAcked unless it is already scheduled.
func (lw *logWriter) tick() {
	q := lw.q
	if lw.ticking {
		return
	}
	lw.ticking = true
	q.after(ackedDelay, func() {
		lw.ticking = false
		if q.may(operate) {
			lw.flushAcked()
		}
	})
}

// submit hands the records [first, first+b.Count) of blk to the log, within the segment that is
// still open if there is one. It returns their segment.
func (lw *logWriter) submit(blk *memBlock, first uint32, pos int, b *block.Block, w waiter, p *Publication) *segment {
	n := uint32(b.Count)
	blk.covered += n
	lingers := lw.mayLinger(blk, p) && lw.q.pager.mem.lingering.take(w.bytes)
	lazy := lw.mayBeLazy(p)
	if lazy {
		lw.noteLazy(w.bytes)
	} else if lingers {
		publisher := w
		defer publisher.done(nil) // p may be reused then
		w = waiter{flow: &lw.q.pager.mem.lingering, bytes: w.bytes}
	} else if blk.open != nil && blk.open.lingers {
		blk.subqueue.closeSegment()
	}
	if s := blk.open; s != nil && s.first+s.n == first &&
		s.extend(n, uint32(b.Persistent), b.Bodies, b.MinDeadline, blk.buf[s.pos:], w, p) {
		return s
	}
	s := &segment{q: lw.q, blk: blk, first: first, pos: pos, n: n, segmentWrite: &segmentWrite{records: blk.buf[pos:], with: w.source}}
	s.desc = block.Desc{
		Base: blk.base + uint64(first), Count: n, Persistent: uint32(b.Persistent),
		Size: uint32(b.Size()), Bodies: uint32(b.Bodies), MinDeadline: b.MinDeadline,
	}
	if w.waits() {
		s.waiters = append(s.waiters, w)
	}
	s.keepWith(p)
	blk.segs = append(blk.segs, s)
	blk.inflight++
	if lazy {
		s.lingers, s.op.Lazy = true, true
	} else if lingers {
		lw.linger(s)
	} else if !p.SenderRetains && len(blk.subqueue.withheld) == 0 { // else no consumer can be first
		s.op.Due = lw.due(s)
	}
	// A segment that kept growing would not be acknowledged as a whole within its grace.
	if !blk.sealed && (s.op.Due == 0 || lingers) {
		blk.open = s
	} else {
		s.state = segmentClosed
	}
	s.submit(block.OpPut, nil)
	return s
}
