package queue

import "slices"

// The log knows only the total of a block's bodies. So the ready bytes of a block that is partly gone
// and not in memory, as after a restart, a move or a conversion, are an estimate. A byte limit must
// not discard on an estimate, so the queue first reads those blocks.

// readyBodies is bodiesOf for ready records. It notes the blocks that it has to estimate.
func (bl *backlog) readyBodies(b *memBlock, lo uint32, k int) int64 {
	if !b.resident() && b.lengths == nil && k != int(b.count) && bl.countBytes && !b.estimated {
		if len(bl.estimated) == cap(bl.estimated) { // a queue below its limit never empties the list
			bl.estimated = slices.DeleteFunc(bl.estimated, func(old *memBlock) bool { return old.dead })
		}
		b.estimated = true
		bl.estimated = append(bl.estimated, b)
	}
	return bodiesOf(b, lo, k)
}

// measure corrects readyBytes where an estimate could cost messages. It returns false while it waits
// for a block, whose arrival wakes the runner.
func (bl *backlog) measure() bool {
	// A queue that refuses messages cannot wait when one arrives, so it measures beforehand.
	set := &bl.q.set
	if !bl.countBytes || (set.Overflow == DropHead && bl.readyBytes <= set.MaxBytes) {
		return true
	}
	for len(bl.estimated) > 0 {
		b := bl.estimated[0]
		if b.missing() && b.lengths == nil && b.live() > 0 {
			b.subqueue.loadOne(b)
			return false
		}
		bl.q.pager.pageOut(b)
		b.estimated, bl.estimated = false, bl.estimated[1:]
		if len(bl.estimated) == 0 {
			bl.estimated = nil
			bl.countReadyBytes() // which may note more
		}
	}
	return true
}
