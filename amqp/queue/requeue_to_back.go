package queue

import (
	"cmp"
	"slices"
)

// A message that is requeued to the back keeps its offset and is not written again. It gets a
// backPlace, and becomes ready at its old position like any other. When take comes to it there, it
// moves the message to subqueue.backList instead of delivering it. The next engine finds the places
// in the log and does the same, so it needs no recovery step of its own.

// backPlace is the position of a message that was requeued to the back.
type backPlace struct {
	turn   uint64 // orders such messages within a subqueue
	behind uint64 // fresh messages below this offset go first
}

// backEntry names a ready message, as a range in subqueue.requeued does. The message may be gone or
// have another place by now.
type backEntry struct {
	backPlace
	offset uint64
}

// backList holds the messages that take has passed over. They are all below subqueue.curOff.
type backList struct {
	entries []backEntry
	// unsorted is how many entries at the end are not in order of turn yet. The first entry always
	// is.
	unsorted int
	turns    uint64 // the highest turn so far
}

// placeAtBack gives record i of b, which is being requeued, a place at the back if the settings ask
// for that. What a closed channel held stays in front, as in RabbitMQ.
func (q *Queue) placeAtBack(b *memBlock, i uint32, a attempts, how Outcome) {
	if q.set.RequeueToBack && q.opts.Replicated && q.groups == nil && how != Abandon && int64(a.total()) > q.set.DeliveryLimit {
		b.setPlace(i, backPlace{b.subqueue.backList.turns + 1, b.subqueue.next})
	}
}

// backCost estimates the bytes of memory that a message at the back needs beside its record: its
// entries in memBlock.places, memBlock.failures and subqueue.backList. They cannot be paged out, so
// they count as resident and make the pager free blocks instead.
const backCost = 100

func (b *memBlock) setPlace(i uint32, p backPlace) {
	if b.places == nil {
		b.places = make(map[uint32]backPlace)
	}
	if _, ok := b.places[i]; !ok {
		b.subqueue.q.pager.account(backCost)
	}
	b.places[i] = p
	b.subqueue.backList.turns = max(b.subqueue.backList.turns, p.turn)
}

// clearPlace removes the place of record i, if it has one.
func (b *memBlock) clearPlace(i uint32) {
	if _, ok := b.places[i]; !ok {
		return
	}
	b.subqueue.q.pager.account(-backCost)
	if delete(b.places, i); len(b.places) == 0 {
		b.places = nil // an emptied map keeps its memory
	}
}

// atBack reports whether record i has a place at the back.
func (b *memBlock) atBack(i uint32) bool { return len(b.places) > 0 && b.places[i] != backPlace{} }

// passOver moves the ready record i of b to its place. The caller takes it out of its range.
func (l *subqueue) passOver(b *memBlock, i uint32) {
	b.back.setRange(i, i, b.count)
	l.backList.add(backEntry{b.places[i], b.base + uint64(i)})
}

func (r *backList) add(e backEntry) {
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
func (r *backList) sort() {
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
func (r *backList) needsSoon(b *memBlock) bool {
	next := r.entries[:min(len(r.entries), aheadBlocks)]
	return slices.ContainsFunc(next, func(e backEntry) bool { return b.base <= e.offset && e.offset < b.end() })
}

func byTurn(a, b backEntry) int { return cmp.Compare(a.turn, b.turn) }

// backDue reports whether no committed fresh message is ahead of the first one at the back.
func (l *subqueue) backDue() bool {
	return len(l.backList.entries) > 0 && l.curOff >= min(l.backList.entries[0].behind, l.next, l.committed)
}

// advanceBack moves up to n messages whose turn has come to requeued, which is empty. It stops at a
// lower offset, which would overtake the others there.
func (l *subqueue) advanceBack(n int) (moved int) {
	r := &l.backList
	r.sort()
	for last := uint64(0); moved < n && l.backDue() && r.entries[0].offset >= last; moved++ {
		e := r.entries[0]
		r.entries, last = r.entries[1:], e.offset
		l.eachBlock(Range{last, last}, func(b *memBlock, i, _ uint32) {
			if b.places[i] == e.backPlace {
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

func (r *backList) clear() { r.entries, r.unsorted = nil, 0 }

// beforeBack returns how many of the next n fresh messages, which begin in b, can be taken before
// one has to be passed over or one at the back is due.
func (l *subqueue) beforeBack(b *memBlock, n int) int {
	end := min(l.curOff+uint64(n), b.end())
	if len(l.backList.entries) > 0 {
		end = min(end, l.backList.entries[0].behind)
	}
	for off := l.curOff + 1; len(b.places) > 0 && off < end; off++ {
		if b.atBack(uint32(off - b.base)) {
			end = off
		}
	}
	return int(end - l.curOff)
}

// mergeBack moves all entries of backList to requeued. The messages keep their places.
func (l *subqueue) mergeBack() {
	for _, e := range l.backList.entries {
		l.requeued.push(Range{e.offset, e.offset})
	}
	l.backList.clear()
}

// eachRequeued yields the ready ranges below curOff, in no order.
func (l *subqueue) eachRequeued(yield func(Range) bool) {
	for _, r := range l.requeued {
		if !yield(r) {
			return
		}
	}
	for _, e := range l.backList.entries {
		if !yield(Range{e.offset, e.offset}) {
			return
		}
	}
}
