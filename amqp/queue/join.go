package queue

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// A paged-out block costs the same memory whatever its size. Tails that were sealed early and
// recovered segments make small ones, so neighbours are joined. The log does not change.

// joinable reports whether b may become one block with a neighbour.
func (b *memBlock) joinable() bool { return b.small() && b.pagedOut() && b.untouched() }

// small reports whether b has ended well below the usual size. Joining larger blocks saves little.
func (b *memBlock) small() bool { return b.size < block.TargetLen*3/4 && b.sealed && !b.dead }

// pagedOut reports whether the stored segments of b have all its records, and nothing else has any.
// A join moves only segments.
func (b *memBlock) pagedOut() bool {
	if b.inMemory() > 0 || b.spill != nil || b.inflight > 0 {
		return false
	}
	return b.persistent == b.count && b.stored()
}

// untouched reports whether nothing refers to b, or to its records by their indexes, which a join
// changes.
func (b *memBlock) untouched() bool {
	switch l := b.subqueue; {
	case b == l.cur || b.base < l.curOff: // deliveries have reached it
		return false
	case b.dirty || b.returned || b.retries != nil || b.overdue != nil: // a write or a timer lists it
		return false
	case len(b.acked)+len(b.redelivered)+len(b.back)+len(b.reclaimed) > 0: // flags by index
		return false
	case len(b.failures)+len(b.annotations)+len(b.lengths)+len(b.timed) > 0: // values by index
		return false
	}
	return !slices.ContainsFunc(b.segs, func(s *segment) bool { return s.marked || s.log != nil })
}

// join moves the segments of b to the block before it, if nothing else can refer to either. The caller
// must not be iterating over the index.
func (l *subqueue) join(b *memBlock) {
	q := l.q
	// Each of these keeps pointers to blocks.
	referenced := q.opts.Delays || q.groups != nil || q.transfer.copied != nil || l.loading || len(l.withheld) > 0
	if !q.may(operate) || referenced || !b.joinable() {
		return
	}
	at := l.idx.find(b.base)
	if at == 0 {
		return
	}
	to := l.idx.at(at - 1)
	if to.end() != b.base || !to.joinable() || len(to.segments())+len(b.segments()) > maxSegments {
		if to.pagedOut() {
			to.fold() // it has stopped growing
		}
		return
	}
	for _, s := range b.segs {
		s.blk, s.first, s.pos = to, to.count+s.first, to.size+s.pos
	}
	to.segs = append(to.segs, b.segs...)
	to.count, to.size, to.bodies = to.count+b.count, to.size+b.size, to.bodies+b.bodies
	to.persistent, to.covered, to.mayExpire = to.count, to.count, to.mayExpire || b.mayExpire
	q.expiry.watch(to, b.minDeadline)
	q.expiry.deadlines.set(b, 0)
	b.dead, b.segs = true, nil
	l.idx.blocks = slices.Delete(l.idx.blocks, l.idx.off+at, l.idx.off+at+1)
}
