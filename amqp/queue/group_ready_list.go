package queue

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"slices"
)

// readyList holds the ready messages of one group and subqueue that lie below the cursor. An entry
// may be stale or repeated, so the runner checks a message before it delivers it. No list is empty.
type readyList struct {
	group    *group
	next     *readyList // of the same group
	skipped  offsetList
	returned rangeHeap      // single offsets that became ready again
	head     uint64         // the lowest entry, as of the last groups.schedule
	heap     *readyListHeap // nil while the group is blocked, unless it is committing
	heapAt   int32
	subqueue uint8
}

func (n *readyList) len() int   { return n.skipped.n + len(n.returned) }
func (n *readyList) bytes() int { return len(n.skipped.gaps) + 16*len(n.returned) }

// lowest returns the lowest entry.
func (n *readyList) lowest() uint64 {
	if n.returned.empty() || n.skipped.n > 0 && n.skipped.first < n.returned[0].First {
		return n.skipped.first
	}
	return n.returned[0].First
}

// pop removes the lowest entry and returns it.
func (n *readyList) pop() uint64 {
	offset := n.lowest()
	if n.skipped.n > 0 && offset == n.skipped.first {
		n.skipped.pop()
	} else {
		n.returned.pop()
	}
	return offset
}

// offsetList is a FIFO of ascending offsets. The offsets of a large group are close together, so
// each takes one byte.
type offsetList struct {
	n           int
	first, last uint64
	gaps        []byte // a varint for each offset after first
}

func (o *offsetList) push(offset uint64) {
	if o.n == 0 {
		o.first = offset
	} else {
		o.gaps = binary.AppendUvarint(o.gaps, offset-o.last)
	}
	o.n, o.last = o.n+1, offset
}

func (o *offsetList) pop() {
	gap, size := binary.Uvarint(o.gaps)
	o.n, o.first, o.gaps = o.n-1, o.first+gap, o.gaps[size:]
}

// audience names the ready lists of a subqueue that one consumer may take from. A nil holder means
// any.
type audience struct {
	holder   *Consumer
	subqueue uint8
}

// readyListHeap is a min-heap of ready lists by head, so the group with the oldest message is
// served first.
type readyListHeap struct {
	audience
	readyLists []*readyList
}

func (h *readyListHeap) Len() int           { return len(h.readyLists) }
func (h *readyListHeap) Less(i, j int) bool { return h.readyLists[i].head < h.readyLists[j].head }
func (h *readyListHeap) Swap(i, j int) {
	s := h.readyLists
	s[i], s[j] = s[j], s[i]
	s[i].heapAt, s[j].heapAt = int32(i), int32(j)
}

// Push implements heap.Interface.
func (h *readyListHeap) Push(x any) {
	n := x.(*readyList)
	n.heap, n.heapAt = h, int32(len(h.readyLists))
	h.readyLists = append(h.readyLists, n)
}

// Pop implements heap.Interface.
func (h *readyListHeap) Pop() any {
	last := len(h.readyLists) - 1
	n := h.readyLists[last]
	n.heap, h.readyLists[last], h.readyLists = nil, nil, h.readyLists[:last]
	return n
}

// below counts up to limit ready lists with a head below offset, in the subtree at position i.
func (h *readyListHeap) below(i int, offset uint64, limit int) int {
	if limit == 0 || i >= len(h.readyLists) || h.readyLists[i].head >= offset {
		return 0
	}
	n := 1 + h.below(2*i+1, offset, limit-1)
	return n + h.below(2*i+2, offset, limit-n)
}

// list adds a ready message to its ready list. It reports whether the list is new. The caller must
// schedule g unless the message lies behind others in the list.
func (gs *groups) list(g *group, offset uint64) (created bool) {
	n, subqueue := g.readyLists, uint8(offset>>subqueueShift)
	for n != nil && n.subqueue != subqueue {
		n = n.next
	}
	if created = n == nil; created {
		n = &readyList{group: g, next: g.readyLists, subqueue: subqueue}
		g.readyLists = n
		gs.readyListBytes += readyListCost
	}
	gs.tally(n, -1)
	if n.skipped.n == 0 || offset > n.skipped.last {
		n.skipped.push(offset)
	} else {
		n.returned.push(Range{offset, offset})
	}
	gs.tally(n, 1)
	return created
}

// unlist removes the lowest entry of n. The caller must schedule the group.
func (gs *groups) unlist(n *readyList) {
	gs.tally(n, -1)
	n.pop()
	gs.tally(n, 1)
}

func (gs *groups) tally(n *readyList, sign int) {
	gs.listed += sign * n.len()
	gs.readyListBytes += sign * n.bytes()
}

// schedule follows a change of g. It puts the ready lists where the consumers that may take from
// them look, and forgets g if nothing is left to remember.
func (gs *groups) schedule(g *group) {
	for at := &g.readyLists; *at != nil; {
		n := *at
		if h := n.heap; h != nil {
			if heap.Remove(h, int(n.heapAt)); h.Len() == 0 && h.holder != nil {
				delete(gs.owed, h.audience)
			}
		}
		if n.len() == 0 {
			*at = n.next
			gs.readyListBytes -= readyListCost
			continue
		}
		if n.head, at = n.lowest(), &n.next; gs.admits(g, g.holder) {
			heap.Push(gs.heapFor(audience{g.holder, n.subqueue}), n)
		} else if g.committing {
			heap.Push(&gs.cursors[n.subqueue].soon, n)
		}
		gs.acks.urgent = gs.acks.urgent || g.unsubmitted
	}
	if g.readyLists == nil && g.inFlight == 0 && g.waits == 0 {
		gs.known.remove(g.id)
		if len(gs.spare) < maxSpareGroups {
			gs.spare = append(gs.spare, g)
		}
	}
}

func (gs *groups) heapFor(a audience) *readyListHeap {
	if a.holder == nil {
		return &gs.cursors[a.subqueue].free
	}
	h := gs.owed[a]
	if h == nil {
		h = &readyListHeap{audience: a}
		gs.owed[a] = h
	}
	return h
}

// sweep removes the stale entries, which expiry, purges and length limits leave in the ready lists.
func (gs *groups) sweep() {
	// In the order of the table, removals would crowd the rest into one end of it as it shrinks.
	all := slices.SortedFunc(gs.known.values, func(a, b *group) int { return cmp.Compare(a.id, b.id) })
	for _, g := range all {
		for n := g.readyLists; n != nil; n = n.next {
			gs.tally(n, -1)
			var kept offsetList
			for n.len() > 0 {
				offset := n.pop()
				if b, i := gs.q.backlog.locate(offset); b != nil && b.ready(i) && (kept.n == 0 || offset > kept.last) {
					kept.push(offset)
				}
			}
			n.skipped = kept
			gs.tally(n, 1)
		}
		gs.schedule(g)
	}
}
