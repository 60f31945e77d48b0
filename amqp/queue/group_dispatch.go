package queue

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// cursor is how far groups has read a subqueue.
type cursor struct {
	offset uint64        // of the next message to read
	blk    *memBlock     // caches the block of offset, or nil
	free   readyListHeap // the ready lists that any consumer may take from
	soon   readyListHeap // the ready lists of committing groups

	withheld withheldGroups
}

// candidate is a message that can be delivered now. Its block is in memory.
type candidate struct {
	blk       *memBlock
	index     uint32
	id        groupID
	group     *group     // nil if it is not known
	readyList *readyList // nil if the message is at the cursor
	end       uint64     // a piece that begins with the message stays below this offset
}

// maxSteps bounds the messages that one round passes, so that a long search delays no other work.
const maxSteps = 8 << 10

// dispatch is Queue.dispatch for a queue with groups. It finds a message before it reserves room,
// because ready messages can stay blocked for any number of rounds.
func (gs *groups) dispatch(f *dispatchState) {
	q, ring := gs.q, &gs.q.consumers.ready
	if gs.warm.awaited = false; !gs.catchUp() {
		return
	}
	var m candidate
	for q.backlog.readyN > 0 && !q.stalled && !q.throttle.exhausted() {
		c, waiting := ring.next()
		if c == nil {
			return
		}
		if !gs.find(c, &m) || gs.keepsRoom(c, &m) {
			if ring.addFirst(c); gs.listed > gs.holds.n {
				gs.streak = 0
			}
			break
		}
		if !f.serve(q, c, q.turnOf(c, waiting, gs.available())) {
			break
		}
	}
	// What is left is for the holders of its groups, whether or not it is their turn.
	stalled := q.stalled
	for a, h := range gs.owed {
		c := a.holder
		for q.stalled = false; c.waiting && h.Len() > 0 && !q.throttle.exhausted() && gs.find(c, &m); {
			ring.remove(c)
			if !f.serve(q, c, min(c.credit(), max(1, h.Len()))) {
				break
			}
		}
		stalled = stalled || q.stalled
	}
	q.stalled = stalled
}

// Dispatch keeps room for one message for every keptShare consumers, up to maxKept.
const (
	keptShare = 8
	maxKept   = 4
)

// keepsRoom reports whether m must leave the consumers' last room to older messages whose groups
// wait only for the log. Otherwise a younger message would always take the room that an
// acknowledgement frees, and the group that is furthest behind would wait for another job to end.
// c has just left the ready ring.
func (gs *groups) keepsRoom(c *Consumer, m *candidate) bool {
	cs, offset := &gs.q.consumers, m.blk.base+uint64(m.index)
	older := gs.cursors[offset>>subqueueShift].soon.below(0, offset, min(len(cs.list)/keptShare, maxKept))
	return older > 0 && cs.active == nil && c.credit() <= older-cs.ready.credit(older, maxRun)
}

// available estimates how many messages could be delivered now. A long backlog may have only a few
// groups, which must not all go to one consumer, so the estimate grows with actual deliveries.
func (gs *groups) available() int {
	return min(gs.streak, gs.q.backlog.readyN-gs.listed+gs.cursors[0].free.Len())
}

// take is Queue.take for a queue with groups. holder is c, or nil for basic.get.
func (gs *groups) take(c, holder *Consumer, n int) (got int) {
	if !gs.catchUp() {
		return 0
	}
	var m candidate
	for got < n && c.batchBytes < maxTurn && gs.find(holder, &m) {
		b, first, k := m.blk, m.index, 1
		if a := b.attemptsOf(first); a.lost && gs.q.isolation.admit(c, a, 1) == 0 {
			break
		}
		pos := b.position(first)
		if gs.assign(&m, c, holder); m.readyList != nil {
			gs.unlist(m.readyList)
		}
		if m.group != nil {
			gs.schedule(m.group)
		}
		if m.readyList == nil {
			for ; got+k < n && gs.findFollowing(holder, &m); k++ {
				gs.assign(&m, c, holder)
			}
			gs.cursors[b.base>>subqueueShift].offset += uint64(k)
		}
		b.subqueue.takeAt(c, b, first, k, pos)
		gs.q.backlog.cycle = uint8((int(gs.q.backlog.cycle) + k) % (highTurns + 1))
		got += k
	}
	gs.streak = min(gs.streak+got, maxCredit/2)
	return got
}

// assign blocks the group of m for its delivery to c.
func (gs *groups) assign(m *candidate, c, holder *Consumer) {
	if m.id == noGroup || c.NoAck {
		return
	}
	if m.group == nil {
		m.group = gs.add(m.id)
	}
	gs.hold(m.group, m.blk, m.index, holder)
}

// findFollowing advances m, which is not from a ready list, to the next record if c can have it in
// the same piece.
func (gs *groups) findFollowing(c *Consumer, m *candidate) bool {
	q, b, i := gs.q, m.blk, m.index+1
	if b.base+uint64(i) >= m.end || !b.ready(i) || b.failures != nil || q.wasDelivered(b, i) != q.wasDelivered(b, i-1) {
		return false
	}
	m.index, m.id = i, gs.keys.id(b, i)
	m.group = gs.known.get(m.id)
	return m.group == nil || m.group.readyLists == nil && gs.admits(m.group, c)
}

// find sets m to the next message for c: highest priority first, then lowest offset. With
// Options.TwoPriorities the last turn of each cycle prefers normal messages. It returns false if
// there is none or the queue is stalled.
func (gs *groups) find(c *Consumer, m *candidate) bool {
	q, subqueues := gs.q, gs.q.backlog.subqueues
	q.stalled = q.stalled || gs.warm.awaited
	for i := 0; i < len(subqueues) && !q.stalled; i++ {
		l := subqueues[len(subqueues)-1-i]
		if q.opts.TwoPriorities && q.backlog.cycle == highTurns {
			l = subqueues[i]
		}
		if l.ready == 0 || !gs.findListed(l, c, m) && (q.stalled || !gs.findUnread(l, c, m)) {
			continue
		}
		offset := m.blk.base + uint64(m.index)
		if m.end = min(m.blk.end(), l.committed); q.opts.TwoPriorities && l.ready < q.backlog.readyN {
			m.end = offset + 1 // the next turn may be the other priority's
		}
		if q.opts.Durable {
			m.end = min(m.end, offset&^serialMask+q.mark.deliverable(offset, 1, m.blk.persistent > 0))
		}
		if offset < m.end {
			return true
		}
		q.stalled, q.awaitsMark = true, !q.mark.refused
	}
	return false
}

// findListed is find for the ready lists of l.
func (gs *groups) findListed(l *subqueue, c *Consumer, m *candidate) bool {
	for gs.listed > 0 {
		h := &gs.cursors[l.number()].free
		if len(gs.owed) > 0 {
			if own := gs.owed[audience{c, uint8(l.number())}]; own != nil && (h.Len() == 0 || own.readyLists[0].head < h.readyLists[0].head) {
				h = own
			}
		}
		if h.Len() == 0 {
			break
		}
		n := h.readyLists[0]
		if b, i := gs.q.backlog.locate(n.head); b != nil && b.ready(i) {
			*m = candidate{blk: b, index: i, id: n.group.id, group: n.group, readyList: n}
			return gs.fetch(b)
		}
		gs.unlist(n)
		if gs.schedule(n.group); !gs.step() {
			break
		}
	}
	return false
}

// findUnread is find for the messages from the cursor on. findListed must have found nothing, so a
// group that admits c has no earlier message in l.
func (gs *groups) findUnread(l *subqueue, c *Consumer, m *candidate) bool {
	at := &gs.cursors[l.number()]
	for at.seek(l) && !gs.full() {
		if b, i := at.blk, uint32(at.offset-at.blk.base); b.ready(i) {
			if !b.resident() {
				l.load(b)
				break
			}
			id := gs.keys.id(b, i)
			g := gs.known.get(id)
			if g == nil || gs.admits(g, c) {
				*m = candidate{blk: b, index: i, id: id, group: g}
				return true
			}
			if gs.list(g, at.offset) {
				gs.schedule(g)
				if gs.fetch(b); gs.admits(g, g.holder) {
					gs.wake() // dispatch may have passed the holder
				}
			}
		}
		if at.offset++; !gs.step() {
			break
		}
	}
	return false
}

// step counts a message that was passed. After maxSteps it stalls the queue until the next round,
// and returns false.
func (gs *groups) step() bool {
	if gs.steps++; gs.steps < maxSteps {
		return true
	}
	gs.q.stalled = true
	gs.wake()
	return false
}

// seek moves the cursor into the next block if it has finished one. It reports whether the cursor
// is at a committed record.
func (at *cursor) seek(l *subqueue) bool {
	for at.blk == nil || at.blk.dead || at.offset >= at.blk.end() {
		if b := at.blk; b != nil {
			at.offset, at.blk = b.end(), nil
			l.q.pager.pageOut(b)
		}
		next := l.idx.find(at.offset)
		if next == l.idx.len() {
			return false
		}
		at.blk = l.idx.at(next)
		at.offset = max(at.offset, at.blk.base)
		l.readAhead(at.blk)
	}
	return at.offset < l.committed
}

// takeAt moves k ready records of b to c.batch, from index i and byte position pos on. They stay in
// their ready ranges. Their offsets then do not tell that they were delivered, so they are flagged
// as redelivered from now on.
func (l *subqueue) takeAt(c *Consumer, b *memBlock, i uint32, k, pos int) {
	q, last := l.q, i+uint32(k)-1
	again, size := q.wasDelivered(b, i), runLen(b, pos, k)
	b.touch()
	b.reclaimed.setRange(i, last, b.count)
	b.redelivered.setRange(i, last, b.count)
	b.back.clearRange(i, last)
	b.clearPlace(i) // a record with a place has failures, and goes alone
	if serial := (b.base + uint64(last)) & serialMask; serial >= transientReach {
		q.mark.floor = max(q.mark.floor, serial+1-transientReach)
	}
	b.hintIdx, b.hintPos = i, pos // a byte limit reads the records again
	l.emit(c, b, i, k, pos, size, again, b.attemptsOf(i))
	l.seen = min(l.seen, l.curOff)
}

// warmBlocks keeps the blocks in memory that ready lists have needed lately. Groups advance through
// a backlog at different places, and must not pay a load for each message.
type warmBlocks struct {
	list  []*memBlock // oldest first; each has memBlock.warm set
	bytes int64
	// awaited is set while dispatch waits for the load of a warm block. No other search may start
	// then, or two could evict each other's blocks for ever.
	awaited bool
}

// warmCost does not change while b grows.
func (b *memBlock) warmCost() int64 { return int64(max(b.size, block.TargetLen)) }

// fetch makes b warm and reports whether it is in memory. If not, it stalls the queue for a load.
func (gs *groups) fetch(b *memBlock) bool {
	if !b.warm {
		b.warm = true
		gs.warm.list = append(gs.warm.list, b)
		gs.warm.bytes += b.warmCost()
		gs.cool()
	}
	if !b.resident() {
		gs.q.stalled, gs.warm.awaited = true, true
		b.subqueue.loadOne(b)
	}
	return b.resident()
}

// cool limits the warm blocks to a quarter of the queue's share, but keeps the newest.
func (gs *groups) cool() {
	w := &gs.warm
	for share, _ := gs.q.pager.mem.share(); len(w.list) > 1 && w.bytes > share/4; {
		b := w.list[0]
		w.list, w.bytes, b.warm = slices.Delete(w.list, 0, 1), w.bytes-b.warmCost(), false
		gs.q.pager.pageOut(b)
	}
}

// near reports whether b is warm, at the cursor or among the blocks read ahead of it.
func (gs *groups) near(b *memBlock) bool {
	idx, offset := &b.subqueue.idx, gs.cursors[b.base>>subqueueShift].offset
	if b.warm || b.end() <= offset {
		return b.warm
	}
	d := idx.find(b.base) - idx.find(offset)
	return d == 0 || d < aheadBlocks && b.size < aheadBytes/2
}

// share adapts the results of Memory.share for b. Blocked messages must leave room for the index
// and the warm blocks. Once most messages are blocked, even transient ones go to disk early.
func (gs *groups) share(b *memBlock, stored, unstored int64) (_, _ int64) {
	if 2*gs.listed > gs.q.backlog.readyN && b.end() <= gs.cursors[b.base>>subqueueShift].offset {
		unstored = min(unstored, stored/2)
	}
	return stored / 2, unstored
}
