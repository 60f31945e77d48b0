package queue

import (
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// backlog holds the messages of a queue. readyN is the sum of subqueue.ready.
type backlog struct {
	q         *Queue
	subqueues []*subqueue // by priority, or with Options.Delays by due time
	readyN    int
	unackedN  int
	// readyBytes is the body bytes of the ready messages. It is maintained only while countBytes is
	// set.
	countBytes bool
	readyBytes int64
	estimated  []*memBlock // whose part of readyBytes may be wrong, see measure
	surplus    surplus
	withheld   int   // total length of subqueue.withheld
	claimed    bool  // a client has claimed messages, see memBlock.reclaimed
	cycle      uint8 // turns used of the current cycle, with Options.TwoPriorities
}

// subqueue holds the messages of one priority in order. A queue without priorities has only
// subqueue 0. An offset has the number of the subqueue above subqueueShift and a serial number
// below.
//
// The ready ranges are [curOff, next), requeued and backList. A message in them is ready unless it
// is gone or in memBlock.reclaimed.
type subqueue struct {
	q       *Queue
	idx     index
	tail    *memBlock // last block of idx while it is unsealed, else nil
	next    uint64    // offset of the next record
	ready   int
	loading bool

	// Fresh messages start at curOff, which is at most next. cur caches its block, or is nil.
	// curPos is its byte position there, or -1 if unknown.
	curOff   uint64
	cur      *memBlock
	curPos   int
	requeued rangeHeap // delivered before, ready again; all below curOff
	backList backList  // the same, but requeued to the back
	// no client has seen this engine deliver this offset or a later one; at most curOff
	seen uint64
	// committed is the end of the committed messages, and nothing from there on is delivered. It is
	// the maximum value unless the queue is replicated or withheld is not empty.
	committed uint64
	withheld  []withheld // ascending; only in a classic queue
	// Recovery skipped the offsets [found, begin) between the recovered messages and new ones.
	found, begin uint64
	offered      uint64 // lower offsets were offered to consumers; valid while there are deadlines
}

const (
	subqueueShift = 56
	serialMask    = 1<<subqueueShift - 1
)

func newSubqueue(q *Queue, number int) *subqueue {
	start := uint64(number) << subqueueShift
	return &subqueue{q: q, next: start, curOff: start, committed: math.MaxUint64}
}

// number returns the index of l in backlog.subqueues.
func (l *subqueue) number() uint64 { return l.next >> subqueueShift }

// of returns the subqueue of an offset.
func (bl *backlog) of(offset uint64) *subqueue { return bl.subqueues[offset>>subqueueShift] }

// addReady counts k records of b from index lo on as ready; unready undoes that.
func (l *subqueue) addReady(b *memBlock, lo uint32, k int) {
	l.count(k)
	if l.q.backlog.countBytes {
		l.q.backlog.readyBytes += l.q.backlog.readyBodies(b, lo, k)
	}
}

func (l *subqueue) unready(b *memBlock, lo uint32, k int) {
	l.count(-k)
	if l.q.backlog.countBytes {
		l.q.backlog.readyBytes -= l.q.backlog.readyBodies(b, lo, k)
		if l.q.backlog.readyN == 0 {
			l.q.backlog.readyBytes = 0 // reset the error of estimates
		}
	}
}

func (l *subqueue) count(n int) {
	l.ready += n
	l.q.backlog.readyN += n
}

// bodiesOf returns the body bytes of k records from index lo. It estimates them for a part of a
// paged-out block without memBlock.lengths.
func bodiesOf(b *memBlock, lo uint32, k int) (n int64) {
	switch {
	case k == int(b.count):
		return b.bodies
	case !b.resident() && b.lengths != nil:
		for _, length := range b.lengths[lo : int(lo)+k] {
			n += int64(length)
		}
		return n
	case !b.resident():
		return b.bodies * int64(k) / int64(b.count)
	}
	pos := b.position(lo)
	for range k {
		n += int64(block.BodyLenOf(b.buf[pos:]))
		pos += block.RecordLen(b.buf[pos:])
	}
	return n
}

// place puts the records of b at the end of the subqueue. Small blocks are copied into the open
// tail block and their arena goes back to the pool; others are taken as they are.
func (l *subqueue) place(b *block.Block) (blk *memBlock, first uint32, pos int) {
	small := b.Tail == nil && len(b.Records) < block.TargetLen/2
	if t := l.tail; t != nil && (!small || len(t.buf)+len(b.Records) > block.TargetLen) {
		l.seal()
	}
	if small {
		if l.tail == nil {
			l.tail = &memBlock{subqueue: l, base: l.next}
			l.idx.push(l.tail)
		}
		blk = l.tail
		first, pos = blk.count, len(blk.buf)
		if need := pos + len(b.Records); pos > 0 && need > cap(blk.buf) { // append would copy it twice as often
			blk.buf = append(make([]byte, 0, min(max(need, 2*pos), block.TargetLen)), blk.buf...)
		}
		blk.buf = append(blk.buf, b.Records...)
		block.PutArena(b.Records)
	} else {
		blk = &memBlock{subqueue: l, base: l.next, buf: b.Records, tail: b.Tail, sealed: true}
		l.idx.push(blk)
	}
	blk.count += uint32(b.Count)
	blk.size += b.Size()
	blk.bodies += b.Bodies
	blk.persistent += uint32(b.Persistent)
	l.next = blk.end()
	l.q.pager.countLarge(blk, 1)
	return blk, first, pos
}

// pass makes new messages start above offset. Call it only during recovery.
func (l *subqueue) pass(offset uint64) {
	if offset < l.next {
		return
	}
	if l.begin == l.next {
		l.begin = offset + 1
	}
	l.next = offset + 1
	if l.idx.len() == 0 { // nothing is left, not even messages that wait for a retry
		l.curOff = l.next
	}
}

// seal closes the tail block.
func (l *subqueue) seal() {
	l.closeSegment()
	t := l.tail
	l.tail = nil
	t.sealed = true
	l.q.log.merge(t)
	if len(t.segs) > 1 {
		l.q.log.markDirty(t) // it may be pruned now
	}
	l.q.pager.pageOut(t)
}

// eachBlock calls fn for every block that still holds records of r, with the record indexes of r in
// it.
func (l *subqueue) eachBlock(r Range, fn func(b *memBlock, lo, hi uint32)) {
	for off := r.First; off <= r.Last; {
		i := l.idx.find(off)
		if i == l.idx.len() {
			return
		}
		b := l.idx.at(i)
		off = max(off, b.base) // blocks in between are dead and dropped
		if off > r.Last {
			return
		}
		end := b.end()
		if !b.dead {
			fn(b, uint32(off-b.base), uint32(min(r.Last, end-1)-b.base))
		}
		off = end
	}
}

// eachLive calls fn for every run of records of r that are not gone.
func (l *subqueue) eachLive(r Range, fn func(b *memBlock, lo, hi uint32)) {
	l.eachBlock(r, func(b *memBlock, lo, hi uint32) {
		for b.ackedN > 0 && lo <= hi && b.acked.countRange(lo, hi) > 0 {
			n := uint32(0)
			for lo+n <= hi && !b.acked.has(lo+n) {
				n++
			}
			if n > 0 {
				fn(b, lo, lo+n-1)
				if b.dead {
					return
				}
			}
			lo += n + 1
		}
		if lo <= hi {
			fn(b, lo, hi)
		}
	})
}

// purge removes all ready messages.
func (l *subqueue) purge(mode purgeMode) {
	purgeIn := func(b *memBlock, lo, hi uint32) { l.purgeIn(b, lo, hi, mode) }
	l.mergeBack()
	for !l.requeued.empty() {
		l.eachBlock(l.requeued.pop(), purgeIn)
	}
	if l.curOff < l.next {
		l.eachBlock(Range{l.curOff, l.next - 1}, purgeIn)
		l.curOff, l.cur = l.next, nil
	}
	l.count(-l.ready)
}

// purgeIn removes the records within [lo, hi] of b that are not reclaimed.
func (l *subqueue) purgeIn(b *memBlock, lo, hi uint32, mode purgeMode) {
	if b.reclaimed == nil {
		l.q.purgeRun(b, lo, hi, mode)
		return
	}
	reclaimed := slices.Clone(b.reclaimed)
	b.reclaimed.clearRange(lo, hi)
	reclaimed.eachOther(lo, hi, func(lo, hi uint32) {
		if !b.dead {
			l.q.purgeRun(b, lo, hi, mode)
		}
	})
}

// purge removes all ready and delayed messages and returns their number.
func (bl *backlog) purge(mode purgeMode) int {
	n := bl.readyN
	for _, l := range bl.subqueues {
		l.purge(mode)
	}
	bl.readyBytes = 0
	return n + bl.q.retries.purge(mode)
}

// countReadyBytes recomputes the body bytes of ready messages, delayed messages and dead letters.
func (bl *backlog) countReadyBytes() {
	bl.readyBytes, bl.q.retries.bytes, bl.q.deadLetters.bytes = 0, 0, 0
	if bl.countBytes {
		bl.readyBytes, bl.q.retries.bytes, bl.q.deadLetters.bytes = bl.sumReady(), bl.q.retries.sumBodies(), bl.sumLetters()
	}
}

// sumLetters adds up the bodies of dead letters.
func (bl *backlog) sumLetters() (n int64) {
	for _, l := range bl.subqueues {
		for i := range l.idx.len() {
			if b := l.idx.at(i); b.deadLetteringN > 0 {
				b.letters().each(0, b.count-1, func(lo, hi uint32) { n += bodiesOf(b, lo, int(hi-lo+1)) })
			}
		}
	}
	return n
}

// sumReady adds up the bodies of ready messages.
func (bl *backlog) sumReady() (n int64) {
	for _, l := range bl.subqueues {
		l.eachReady(func(b *memBlock, lo, hi uint32) { n += bl.readyBodies(b, lo, int(hi-lo+1)) })
	}
	return n
}

// readyRanges yields all ready ranges, in no order.
func (l *subqueue) readyRanges(yield func(Range) bool) {
	if l.curOff >= l.next || yield(Range{l.curOff, l.next - 1}) {
		l.eachRequeued(yield)
	}
}

// eachReady calls fn for every run of ready records.
func (l *subqueue) eachReady(fn func(b *memBlock, lo, hi uint32)) {
	unclaimed := func(b *memBlock, lo, hi uint32) {
		if b.reclaimed == nil {
			fn(b, lo, hi)
		} else {
			b.reclaimed.eachOther(lo, hi, func(lo, hi uint32) { fn(b, lo, hi) })
		}
	}
	for r := range l.readyRanges {
		l.eachLive(r, unclaimed)
	}
}
