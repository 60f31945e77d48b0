package queue

import (
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// PeekOrder says in which direction Peek goes.
type PeekOrder uint8

const (
	// PeekForward lists messages by descending priority, then oldest first. A message that was
	// requeued to the back is listed at its old position.
	PeekForward PeekOrder = iota
	// PeekBackward is the reverse of PeekForward.
	PeekBackward
)

// PeekFrom is where Peek starts. The zero value is the head, in forward order.
type PeekFrom struct {
	Order PeekOrder
	// At is the offset to start at. Nil means the first message in the order. If no ready message
	// has the offset, Peek starts at the next one.
	At *uint64
}

// Peeked is a ready or delayed message.
type Peeked struct {
	Offset      uint64
	Priority    uint8 // lowest priority of the message's subqueue
	Record      block.Record
	Redelivered bool
	Failures    uint32 // failed deliveries, see Piece.Failures

	due int64
}

// Due returns when a message from PeekDelayed is due, in Unix milliseconds. It is 0 for others.
func (p *Peeked) Due() int64 { return p.due }

// Bounds of Peek.
const (
	// MaxPeek bounds the messages that one call returns.
	MaxPeek = 1000
	// maxPeekBytes bounds the bytes that one call returns. The last message may exceed it.
	maxPeekBytes = 4 << 20
)

// Peek returns up to n ready messages, at most MaxPeek, without changing the queue or what it holds
// in memory. next is where to continue, or nil at the end. The records are read-only.
//
// The runner only copies references, one block at a time. The caller's goroutine reads paged-out
// blocks. So the result is not a snapshot, and may include messages that were consumed meanwhile.
// It passes over damaged messages. Errors: ErrGone and those of the log.
func (q *Queue) Peek(from PeekFrom, n int) (list []Peeked, next *uint64, err error) {
	return q.peek(from, n, (*subqueue).view)
}

// viewer is subqueue.view or subqueue.viewDelayed.
type viewer func(*subqueue, PeekOrder, *uint64) *peekView

func (q *Queue) peek(from PeekFrom, n int, view viewer) (list []Peeked, next *uint64, err error) {
	n = min(n, MaxPeek)
	bytes := 0
	at := from.At
	for len(list) < n && bytes < maxPeekBytes {
		var v *peekView
		err := blockReader{q, "a peek"}.readOne(func() *blockView {
			v = q.backlog.view(from.Order, at, view)
			if v == nil {
				return nil
			}
			return v.blockView
		})
		if err != nil {
			return nil, nil, err
		}
		if v == nil {
			return list, nil, nil
		}
		at = v.each(from.Order, func(m Peeked) bool {
			list = append(list, m)
			bytes += m.Record.Len()
			return len(list) < n && bytes < maxPeekBytes
		})
		if at == nil {
			return list, nil, nil
		}
	}
	return list, at, nil
}

// peekView describes the ready messages of one block, for use outside the runner.
type peekView struct {
	*blockView
	priority    uint8
	ready       []Range // of indexes, in order
	again       bitset  // delivered before
	failures    map[uint32]uint32
	annotations map[uint32]annotations
	due         map[uint32]int64 // retry times, if the view is of delayed messages
	// after is the offset at which to continue after this block, or nil at the end.
	after *uint64
}

// view returns the ready messages of the first block in the order that has some at or beyond at;
// nil if there are none.
func (bl *backlog) view(order PeekOrder, at *uint64, view viewer) *peekView {
	subs := len(bl.subqueues)
	for i := range subs {
		l := bl.subqueues[subs-1-i] // the highest priority is next to be delivered
		if order == PeekBackward {
			l = bl.subqueues[i]
		}
		from := (*uint64)(nil)
		if at != nil {
			mine, theirs := l.number(), *at>>subqueueShift
			if order == PeekForward && mine > theirs || order == PeekBackward && mine < theirs {
				continue // passed
			}
			if mine == theirs {
				from = at
			}
		}
		if v := view(l, order, from); v != nil {
			return v
		}
	}
	return nil
}

// view is backlog.view within a subqueue.
func (l *subqueue) view(order PeekOrder, from *uint64) *peekView {
	if l.ready == 0 {
		return nil
	}
	start := uint64(0)
	if order == PeekBackward {
		start = ^uint64(0)
	}
	if from != nil {
		start = *from
	}
	for {
		r, ok := l.nearest(order, start)
		if !ok {
			return nil
		}
		off := r.First
		if order == PeekBackward {
			off = r.Last
		}
		i := l.idx.find(off)
		if i == l.idx.len() || l.idx.at(i).base > off {
			// The range holds nothing here any more: continue with the next block in the order.
			switch {
			case order == PeekForward && i < l.idx.len():
				start = l.idx.at(i).base
			case order == PeekBackward && i > 0:
				start = l.idx.at(i-1).end() - 1
			default:
				return nil
			}
			continue
		}
		b := l.idx.at(i)
		v := l.viewOf(b, order, start)
		if len(v.ready) > 0 {
			return v
		}
		if v.after == nil {
			return nil
		}
		start = *v.after
	}
}

// nearest returns the first ready range in the order, clipped to begin at start.
func (l *subqueue) nearest(order PeekOrder, start uint64) (near Range, ok bool) {
	look := func(r Range) {
		if order == PeekForward {
			if r.Last < start {
				return
			}
			r.First = max(r.First, start)
			if !ok || r.First < near.First {
				near, ok = r, true
			}
			return
		}
		if r.First > start {
			return
		}
		r.Last = min(r.Last, start)
		if !ok || r.Last > near.Last {
			near, ok = r, true
		}
	}
	for r := range l.readyRanges {
		look(r)
	}
	return near, ok
}

// viewOf gathers what is ready in b at or beyond start.
func (l *subqueue) viewOf(b *memBlock, order PeekOrder, start uint64) *peekView {
	q := l.q
	v := &peekView{priority: l.priority()}
	if order == PeekForward {
		v.after = new(b.end())
	} else if b.base > l.number()<<subqueueShift {
		v.after = new(b.base - 1)
	} else if l.number()+1 < uint64(len(q.backlog.subqueues)) {
		v.after = new((l.number()+2)<<subqueueShift - 1)
	}
	if b.dead {
		return v
	}
	add := func(r Range) {
		if order == PeekForward {
			r.First = max(r.First, start)
		} else {
			r.Last = min(r.Last, start)
		}
		r.First, r.Last = max(r.First, b.base), min(r.Last, b.end()-1)
		for off := r.First; off <= r.Last && off >= r.First; off++ {
			i := uint32(off - b.base)
			if b.ackedN > 0 && b.acked.has(i) || b.reclaimed.has(i) {
				continue
			}
			v.ready = appendRange(v.ready, Range{uint64(i), uint64(i)})
		}
	}
	for r := range l.readyRanges {
		add(r)
	}
	if len(v.ready) > 0 {
		v.describe(b)
	}
	return v
}

// describe completes v once ready lists its records of b.
func (v *peekView) describe(b *memBlock) {
	q := b.subqueue.q
	slices.SortFunc(v.ready, byFirst)
	for _, r := range v.ready {
		for i := r.First; i <= r.Last; i++ {
			if q.wasDelivered(b, uint32(i)) {
				v.again.setRange(uint32(i), uint32(i), b.count)
			}
			if n := q.deliveryCount(b.failures[uint32(i)], false); n > 0 {
				if v.failures == nil {
					v.failures = make(map[uint32]uint32)
				}
				v.failures[uint32(i)] = n
			}
		}
	}
	v.annotations = maps.Clone(b.annotations)
	v.blockView = b.view()
}

// each calls visit for the messages in order until it returns false. It returns the offset at which
// to continue, or nil at the end.
func (v *peekView) each(order PeekOrder, visit func(Peeked) bool) *uint64 {
	positions := make([]int, 0, v.count)
	for pos := 0; pos < len(v.buf) && len(positions) < int(v.count); {
		positions = append(positions, pos)
		pos += block.RecordLen(v.buf[pos:])
	}
	one := func(i uint64) bool {
		m := Peeked{Offset: v.base + i, Priority: v.priority, Redelivered: v.again.has(uint32(i)), Failures: v.failures[uint32(i)],
			due: v.due[uint32(i)]}
		if v.isDamaged(m.Offset) || int(i) >= len(positions) {
			return true
		}
		record := v.annotations[uint32(i)].apply(v.buf[positions[i]:], v.tail)
		if _, err := block.Parse(record, v.tail, &m.Record); err != nil {
			return true // damaged; reported when it is delivered
		}
		return visit(m)
	}
	if order == PeekForward {
		for _, r := range v.ready {
			for i := r.First; i <= r.Last; i++ {
				if !one(i) {
					return new(v.base + i + 1)
				}
			}
		}
		return v.after
	}
	for _, r := range slices.Backward(v.ready) {
		for i := r.Last + 1; i > r.First; i-- {
			if !one(i - 1) {
				if off := v.base + i - 1; off&serialMask > 0 {
					return new(off - 1)
				}
				return v.after
			}
		}
	}
	return v.after
}
