package queue

import (
	"cmp"
	"slices"
)

// A message that is requeued to the back keeps its offset and is not written again. It gets a
// rearPlace, and becomes ready at its old position like any other. When take comes to it there, it
// moves the message to subqueue.rear instead of delivering it. The next engine finds the places in
// the log and does the same, so it needs no recovery step of its own.

// rearPlace is the position of a message that was requeued to the back.
type rearPlace struct {
	turn   uint64 // orders such messages within a subqueue
	behind uint64 // fresh messages below this offset go first
}

// rearEntry names a ready message, as a range in subqueue.requeued does. The message may be gone or
// have another place by now.
type rearEntry struct {
	rearPlace
	offset uint64
}

// rear holds the messages that take has passed over. They are all below subqueue.curOff.
type rear struct {
	entries []rearEntry
	// unsorted is how many entries at the end are not in order of turn yet. The first entry always
	// is.
	unsorted int
	turns    uint64 // the highest turn so far
}

// chooseRear gives record i of b, which is being requeued, a place at the back if the settings ask
// for that. What a closed channel held stays in front, as in RabbitMQ.
func (q *Queue) chooseRear(b *memBlock, i uint32, a attempts, how Outcome) {
	if q.set.RequeueToBack && q.opts.Replicated && q.groups == nil && how != Abandon && int64(a.total()) > q.set.DeliveryLimit {
		b.setPlace(i, rearPlace{b.subqueue.rear.turns + 1, b.subqueue.next})
	}
}

// rearCost estimates the bytes of memory that a message at the back needs beside its record: its
// entries in memBlock.places, memBlock.failures and subqueue.rear. They cannot be paged out, so
// they count as resident and make the pager free blocks instead.
const rearCost = 100

func (b *memBlock) setPlace(i uint32, p rearPlace) {
	if b.places == nil {
		b.places = make(map[uint32]rearPlace)
	}
	if _, ok := b.places[i]; !ok {
		b.subqueue.q.pager.account(rearCost)
	}
	b.places[i] = p
	b.subqueue.rear.turns = max(b.subqueue.rear.turns, p.turn)
}

// clearPlace removes the place of record i, if it has one.
func (b *memBlock) clearPlace(i uint32) {
	if _, ok := b.places[i]; !ok {
		return
	}
	b.subqueue.q.pager.account(-rearCost)
	if delete(b.places, i); len(b.places) == 0 {
		b.places = nil // an emptied map keeps its memory
	}
}

// atRear reports whether record i has a place at the back.
func (b *memBlock) atRear(i uint32) bool { return len(b.places) > 0 && b.places[i] != rearPlace{} }

// passOver moves the ready record i of b to its place. The caller takes it out of its range.
func (l *subqueue) passOver(b *memBlock, i uint32) {
	b.back.setRange(i, i, b.count)
	l.rear.add(rearEntry{b.places[i], b.base + uint64(i)})
}

func (r *rear) add(e rearEntry) {
	if n := len(r.entries); r.unsorted > 0 || n > 0 && e.turn < r.entries[n-1].turn {
		r.unsorted++
		if e.turn < r.entries[0].turn {
			e, r.entries[0] = r.entries[0], e
		}
	}
	r.entries = append(r.entries, e)
}

// sort puts the entries in order. It leaves out those ahead of all unsorted ones, so a batch of
// requeues costs the same however many messages wait.
func (r *rear) sort() {
	if r.unsorted == 0 {
		return
	}
	n := len(r.entries) - r.unsorted
	from, _ := slices.BinarySearchFunc(r.entries[:n], slices.MinFunc(r.entries[n:], byTurn), byTurn)
	slices.SortFunc(r.entries[from:], byTurn)
	r.unsorted = 0
}

// needsSoon reports whether b has one of the next messages at the back. Those may alternate with
// fresh ones or between blocks, which must not cost a load for each message.
func (r *rear) needsSoon(b *memBlock) bool {
	next := r.entries[:min(len(r.entries), aheadBlocks)]
	return slices.ContainsFunc(next, func(e rearEntry) bool { return b.base <= e.offset && e.offset < b.end() })
}

func byTurn(a, b rearEntry) int { return cmp.Compare(a.turn, b.turn) }

// rearDue reports whether no committed fresh message is ahead of the first one at the back.
func (l *subqueue) rearDue() bool {
	return len(l.rear.entries) > 0 && l.curOff >= min(l.rear.entries[0].behind, l.next, l.committed)
}

// advanceRear moves up to n messages whose turn has come to requeued, which is empty. It stops at a
// lower offset, which would overtake the others there.
func (l *subqueue) advanceRear(n int) (moved int) {
	r := &l.rear
	r.sort()
	for last := uint64(0); moved < n && l.rearDue() && r.entries[0].offset >= last; moved++ {
		e := r.entries[0]
		r.entries, last = r.entries[1:], e.offset
		l.eachBlock(Range{last, last}, func(b *memBlock, i, _ uint32) {
			if b.places[i] == e.rearPlace {
				b.clearPlace(i)
			}
			l.requeued.push(Range{last, last})
		})
	}
	if len(r.entries) == 0 {
		r.clear()
	}
	return moved
}

func (r *rear) clear() { r.entries, r.unsorted = nil, 0 }

// beforeRear returns how many of the next n fresh messages, which begin in b, can be taken before
// one has to be passed over or one at the back is due.
func (l *subqueue) beforeRear(b *memBlock, n int) int {
	end := min(l.curOff+uint64(n), b.end())
	if len(l.rear.entries) > 0 {
		end = min(end, l.rear.entries[0].behind)
	}
	for off := l.curOff + 1; len(b.places) > 0 && off < end; off++ {
		if b.atRear(uint32(off - b.base)) {
			end = off
		}
	}
	return int(end - l.curOff)
}

// mergeRear moves all entries of rear to requeued. The messages keep their places.
func (l *subqueue) mergeRear() {
	for _, e := range l.rear.entries {
		l.requeued.push(Range{e.offset, e.offset})
	}
	l.rear.clear()
}

// eachRequeued yields the ready ranges below curOff, in no order.
func (l *subqueue) eachRequeued(yield func(Range) bool) {
	for _, r := range l.requeued {
		if !yield(r) {
			return
		}
	}
	for _, e := range l.rear.entries {
		if !yield(Range{e.offset, e.offset}) {
			return
		}
	}
}
