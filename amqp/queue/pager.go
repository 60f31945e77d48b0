package queue

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// pager moves blocks between memory and log, so that the queue keeps to its share of the node's
// memory.
type pager struct {
	q        *Queue
	mem      *Memory
	resident int64       // bytes of the blocks in memory, plus backCost for each place and groups.charged
	held     []waiter    // budgets of publishers, withheld while memory is short
	spilling int         // spills in flight
	pinned   bool        // enforce is dropping messages; disables pageOut
	unpaged  []*memBlock // blocks to page out when timingWheel.expireDue ends
	large    int         // live blocks above largeMessage
	shedding
	reloading

	loaded int // number of loads started
	// ending tells the loading goroutines to skip their remaining jobs. loads counts those
	// goroutines.
	ending atomic.Bool
	loads  sync.WaitGroup
}

const (
	// aheadBlocks and aheadBytes bound how much is loaded ahead of the next fresh message.
	aheadBlocks = 8
	aheadBytes  = 1 << 20
	// maxSpills bounds the spills in flight.
	maxSpills = 32
	// maxReading bounds the bytes that a node has begun to read and no runner has received. A block
	// counts for at most a third.
	maxReading = 12 << 20
)

// pageOut reduces the memory of b if the queue is over its share. It frees a stored block. It packs
// any other, or spills it if memory is short. Blocks that consumers need next stay.
func (pg *pager) pageOut(b *memBlock) {
	q := pg.q
	if q.wheel.expiring {
		pg.unpaged = append(pg.unpaged, b)
		return
	}
	if !b.sealed || b.dead || b.inMemory() == 0 || pg.pinned {
		return
	}
	stored, unstored := pg.share()
	if q.groups != nil {
		stored, unstored = q.groups.share(b, stored, unstored)
	}
	// A few very large blocks would use up the budget before the next Memory.Trim.
	cached := pg.resident <= stored && int64(b.size) <= max(pg.mem.Budget()/8, aheadBytes)
	if cached && pg.surplus() {
		cached = !b.stored()
	}
	if !q.deadLetters.idle(b) && (cached || b.subqueue.near(b)) {
		return
	}
	if q.backlog.countBytes && b.reclaimed != nil {
		b.noteLengths()
	}
	switch {
	case b.stored():
		if q.backlog.countBytes && b.end() <= b.subqueue.curOff {
			b.noteLengths()
		}
		pg.account(-int64(b.inMemory()))
		b.forget()
		pg.cold = b
	case pg.resident > unstored && b.inflight == 0 && b.spill == nil && pg.spilling < maxSpills:
		pg.spillOut(b)
	case b.packable():
		pg.pack(b)
	}
}

// share is Memory.share for this queue.
func (pg *pager) share() (stored, unstored int64) {
	if pg.forced {
		return pg.mem.least(), pg.mem.least()
	}
	return pg.mem.share()
}

// packable reports whether b is a fresh, unstored block that packing is likely to shrink by at
// least a quarter.
func (b *memBlock) packable() bool {
	return b.resident() && b.tail == nil && !b.inLog() && b.spill == nil && !b.mayExpire && b.base >= b.subqueue.curOff && b.bodies < int64(b.size)*3/4
}

// pack compacts the records of b in memory.
func (pg *pager) pack(b *memBlock) {
	scratch := block.Pack(block.GetArena(block.TargetLen), b.buf)
	defer block.PutArena(scratch)
	if len(scratch) < b.size*3/4 {
		b.packed = slices.Clone(scratch)
		b.buf = nil
		pg.account(int64(len(b.packed) - b.size))
	}
}

// near reports whether b is the block of the next fresh message or among those read ahead.
func (l *subqueue) near(b *memBlock) bool {
	if l.q.pager.forced {
		return false
	}
	if l.q.opts.Delays {
		return l.q.wheel.near(b)
	}
	if b == l.cur && l.curOff < b.end() || l.q.groups != nil && l.q.groups.near(b) {
		return true
	}
	if b.size < aheadBytes/2 && l.backList.needsSoon(b) {
		return true
	}
	if b.end() <= l.curOff {
		return !l.requeued.empty() && l.requeued[0].First >= b.base && l.requeued[0].First < b.end()
	}
	if l.cur == nil && !l.q.pager.mem.mayReadAhead(0) { // nobody reads
		return false
	}
	d := l.idx.find(b.base) - l.idx.find(l.curOff)
	return d >= 0 && d < aheadBlocks && b.size < aheadBytes/2
}

// spillOut writes b to the log only to free its memory.
func (pg *pager) spillOut(b *memBlock) {
	s := &segment{q: pg.q, blk: b, n: b.count, state: segmentClosed, segmentWrite: &segmentWrite{records: b.buf}}
	if b.packed != nil {
		s.records = block.Unpack(b.packed, b.size)
	}
	s.desc = block.Desc{Base: b.base, Count: b.count, Persistent: b.persistent, Size: uint32(b.size),
		Bodies: uint32(b.bodies), Spill: true}
	b.spill = s
	b.inflight++
	pg.spilling++
	s.submit(block.OpPut, nil)
}

// trim pages out everything that is over the queue's share, newest blocks first.
func (pg *pager) trim() {
	for _, l := range pg.q.backlog.subqueues {
		for i := l.idx.len() - 1; i >= 0; i-- {
			if stored, _ := pg.share(); pg.resident <= stored {
				return
			}
			pg.pageOut(l.idx.at(i))
		}
	}
}

// readAhead starts to load the paged-out blocks that follow b.
func (l *subqueue) readAhead(b *memBlock) {
	if l.loading || l.q.pager.wary > 0 {
		return
	}
	i := l.idx.find(b.base)
	for j := i; j < min(i+aheadBlocks/2, l.idx.len()); j++ {
		if n := l.idx.at(j); n.missing() {
			if l.q.pager.mem.mayReadAhead(n.size) {
				l.startLoad(n, aheadBlocks)
			}
			return
		}
	}
}

// load starts to load b and the next few blocks, and stalls the queue.
func (l *subqueue) load(b *memBlock) {
	l.q.stalled = true
	if l.loading {
		return
	}
	if n := l.q.pager.loadable(b); n > 0 {
		l.startLoad(b, n)
	}
}

// startLoad loads up to n consecutive blocks, starting with b.
func (l *subqueue) startLoad(b *memBlock, n int) {
	var jobs []*loadJob
	bytes := 0
	i := l.idx.find(b.base)
	for last := min(i+n, l.idx.len()); i < last && bytes < aheadBytes; i++ {
		n := l.idx.at(i)
		if !n.missing() || n != b && n.end() <= l.curOff { // delivered and not settled: the runner does not need it
			continue
		}
		if len(jobs) > 0 && !l.q.pager.mem.mayReadAhead(bytes+n.size) {
			break
		}
		jobs = append(jobs, newLoadJob(n))
		bytes += n.size
	}
	l.loading = true
	l.q.pager.mem.loading.Add(int64(bytes))
	l.q.pager.loaded++
	l.q.pager.loads.Add(1)
	go l.q.pager.loadAll(jobs)
}

// loadAll runs the jobs. It has its own goroutine, which Stop waits for.
func (pg *pager) loadAll(jobs []*loadJob) {
	q := pg.q
	defer pg.loads.Done()
	for i, j := range jobs {
		size := j.size
		_ = pg.mem.reads.Acquire(context.Background(), readWeight(size)) // only a context can fail it
		if !pg.ending.Load() {
			j.run(q.opts.Log, q.opts.LogID)
		}
		j.size = size // an error resets j
		j.last = i == len(jobs)-1 || j.err != nil
		q.post(&item{loaded: j})
		if j.last {
			for _, skipped := range jobs[i+1:] {
				pg.mem.loading.Add(-int64(skipped.size))
			}
			return
		}
	}
}

func readWeight(size int) int64 { return int64(min(max(size, block.TargetLen), maxReading/3)) }

func (pg *pager) blockLoaded(j *loadJob) {
	q := pg.q
	b := j.blk
	l := b.subqueue
	pg.mem.loading.Add(-int64(j.size))
	pg.mem.reads.Release(readWeight(j.size))
	if q.life.ended() {
		l.loading = false
		return
	}
	if j.err != nil {
		q.logError("stored messages cannot be read for the moment, trying again", b, j.err)
		q.after(retryDelay, func() { l.loading = false })
		return
	}
	l.loading = !j.last
	if !b.missing() {
		return
	}
	if j.damage != nil && j.outdated(b) {
		return // the next reader of b loads it again
	}
	if j.spillLost {
		q.log.dropSpill(b)
	}
	if b.buf = j.buf; b.buf == nil && b.deadLetteringN > 0 { // senders still refer to its records
		b.buf = filling(int(b.count), b.size)
	}
	if b.buf != nil {
		pg.account(int64(b.size - len(b.packed)))
		b.packed, pg.last = nil, b
		if b.estimated {
			b.noteLengths()
		}
		if b.overdue != nil {
			q.expiry.deadlines.set(b, 1) // check before the next delivery
		}
	}
	if j.damage == nil && !b.pruned {
		return
	}
	// Filler records have other lengths than the lost ones, so cached positions are invalid.
	b.hintIdx, b.hintPos = 0, 0
	if b == l.cur {
		l.curPos = -1
	}
	if j.damage == nil {
		return
	}
	q.logError(damageMessage, b, j.damage)
	for _, r := range j.lost {
		if !b.dead {
			l.lose(b, r[0], r[1])
		}
	}
}

// lose removes the unreadable records [lo, hi] of b. Clients may still settle those that they hold.
func (l *subqueue) lose(b *memBlock, lo, hi uint32) {
	first, last := b.base+uint64(lo), b.base+uint64(hi)
	if last >= l.curOff {
		from := uint32(max(first, l.curOff) - b.base)
		l.count(b.unready(from, hi) - int(hi-from+1))
	}
	l.mergeBack()
	var keep rangeHeap
	for !l.requeued.empty() {
		r := l.requeued.pop()
		if r.Last < first || r.First > last {
			keep.push(r)
			continue
		}
		from, to := uint32(max(r.First, first)-b.base), uint32(min(r.Last, last)-b.base)
		l.count(b.unready(from, to) - int(to-from+1))
		if r.First < first {
			keep.push(Range{r.First, first - 1})
		}
		if r.Last > last {
			keep.push(Range{last + 1, r.Last})
		}
	}
	l.requeued = keep
	if b.retries != nil {
		b.retries.waits.each(lo, hi, func(lo, hi uint32) { l.q.retries.end(b, lo, hi) })
	}
	l.q.source.lose(Range{first, last})
	l.q.books.leave(ExitDamaged, run{b, lo, hi})
	l.q.fates.left(FateDamaged, b.offsets(lo, hi))
	l.q.settleIn(b, lo, hi)
	l.q.backlog.countReadyBytes()
}

// answer confirms messages that need no write. While memory is short it withholds the publisher's
// budget until blocks have been spilled.
func (pg *pager) answer(w waiter) {
	if w.flow != nil {
		if _, unstored := pg.mem.share(); pg.resident > unstored+unstored/2 {
			pg.held = append(pg.held, waiter{flow: w.flow, bytes: w.bytes})
			w.flow = nil
		}
	}
	w.done(nil)
}

// releaseHeld returns withheld budgets once memory allows, or when no spill is in flight.
func (pg *pager) releaseHeld() {
	if len(pg.held) == 0 {
		return
	}
	if _, unstored := pg.mem.share(); pg.resident <= unstored || pg.spilling == 0 {
		for i := range pg.held {
			pg.held[i].done(nil)
		}
		pg.held = pg.held[:0]
	}
}

func (pg *pager) account(bytes int64) {
	pg.resident += bytes
	pg.mem.resident.Add(bytes)
}
