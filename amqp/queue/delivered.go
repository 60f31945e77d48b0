package queue

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// The delivered mark is one number for all priorities, so it can cover messages that were never
// delivered. A graceful stop or a conversion then stores a note that lists the messages that
// clients may have seen. The note is valid only while the stored mark equals the one in the note.
// An engine that starts from a note raises the mark or replaces the note (horizon.go) before its
// first delivery, so a valid note is complete.

// maxNoted bounds the ranges in a note. With more, a mark above all deliveries is stored instead.
const maxNoted = 16 << 10

// encodeNote returns a note that is valid with the given mark. had must be ascending.
func encodeNote(mark uint64, had []Range) []byte {
	b := binary.AppendUvarint(nil, mark)
	next := uint64(0)
	for _, r := range had {
		b = binary.AppendUvarint(b, r.First-next)
		b = binary.AppendUvarint(b, r.Last-r.First)
		next = r.Last
	}
	return b
}

func decodeNote(b []byte) (mark uint64, had []Range, ok bool) {
	number := func() (v uint64) {
		v, n := binary.Uvarint(b)
		if ok = ok && n > 0; ok {
			b = b[n:]
		}
		return v
	}
	ok = true
	mark = number()
	for next := uint64(0); ok && len(b) > 0; {
		first := next + number()
		last := first + number()
		if ok = ok && next <= first && first <= last; ok {
			had = append(had, Range{first, last})
		}
		next = last
	}
	return mark, had, ok
}

// markWithNote returns an op that stores a mark with its note and replaces the earlier note.
func markWithNote(queue, mark uint64, had []Range, earlier block.Desc) *block.Op {
	value := encodeNote(mark, had)
	note := &block.Op{Kind: block.OpState, Queue: queue, Desc: block.Desc{Base: block.DeliveredState, Size: uint32(len(value))}, Records: value}
	if earlier.Size > 0 && earlier.Size != note.Desc.Size { // else it is the same key of the log
		note.Remove = []block.Desc{earlier}
	}
	return &block.Op{Kind: block.OpMark, Queue: queue, Mark: mark, With: []*block.Op{note}}
}

// recoverNote applies the stored note if it is valid. The blocks must be recovered first.
func (m *deliveredMark) recoverNote(r *block.Recovered) {
	i := slices.IndexFunc(r.States, func(s block.State) bool { return s.Desc.Base == block.DeliveredState })
	if i < 0 {
		return
	}
	m.note = r.States[i].Desc
	mark, had, ok := decodeNote(r.States[i].Value)
	switch {
	case !ok:
		m.q.fault("the log has a damaged state", block.ErrCorrupt)
		return
	case mark != r.Mark:
		return
	}
	m.stored, m.redelivered = 0, 0
	for _, h := range had {
		if h.Last>>subqueueShift >= uint64(len(m.q.backlog.subqueues)) {
			break
		}
		m.q.backlog.of(h.First).eachLive(h, func(b *memBlock, lo, hi uint32) {
			b.redelivered.setRange(lo, hi, b.count)
			m.restored = max(m.restored, (b.base+uint64(hi))&serialMask)
		})
	}
}

// had returns the messages that a client may have seen, ascending. It may include gone ones. simple
// reports whether they are exactly the messages below mark.
func (bl *backlog) had(mark uint64) (list []Range, simple bool) {
	simple = true
	add := func(first, last uint64) {
		list = appendRange(list, Range{first, last})
		simple = simple && last&serialMask < mark
	}
	for _, l := range bl.subqueues {
		for n := range l.idx.len() {
			b := l.idx.at(n)
			switch {
			case b.dead:
			case (b.end()-1)&serialMask < bl.q.mark.redelivered:
				add(b.base, b.end()-1)
			case b.base >= l.curOff && b.base&serialMask >= bl.q.mark.redelivered && len(b.redelivered) == 0 && b.reclaimed == nil:
				simple = simple && b.base&serialMask >= mark
			default:
				for i := range b.count {
					switch offset := b.base + uint64(i); {
					case b.deadLettering.has(i) && (offset < l.seen || bl.q.wasDelivered(b, i)):
						add(offset, offset) // an engine that knows no dead-letter exchange delivers it again
					case b.acked.has(i):
					case !l.waits(b, i) || bl.q.wasDelivered(b, i):
						add(offset, offset)
					default:
						simple = simple && offset&serialMask >= mark
					}
				}
			}
		}
	}
	return list, simple
}

// waits reports whether no client holds record i of b, which must not be gone.
func (l *subqueue) waits(b *memBlock, i uint32) bool {
	return b.back.has(i) || b.delayed(i) || b.base+uint64(i) >= l.curOff && !b.reclaimed.has(i)
}

// last returns the op that stores the exact deliveries when the engine stops, or nil if none is
// needed.
func (m *deliveredMark) last() *block.Op {
	q := m.q
	q.noteUnsure(false)
	exact, used := q.backlog.deliveredTo()
	if !used || q.life.isCopy() { // see StandbyCopy.cover
		return nil
	}
	mark := max(exact, m.floor)
	plain := &block.Op{Kind: block.OpMark, Queue: q.opts.LogID, Mark: mark}
	if q.opts.Delays || q.forwarder != nil {
		return plain
	}
	if q.opts.Replicated {
		mark = max(mark, implicitMark) // a replicated log has no lower mark
	}
	had, simple := q.backlog.had(mark)
	noted := m.note.Size > 0
	switch {
	case simple && !noted:
		return plain
	case len(had) <= maxNoted && (noted || !q.opts.Replicated):
		// an older replica may not know notes
		return markWithNote(q.opts.LogID, max(mark, implicitMark), had, m.note)
	}
	plain.Mark = max(mark, highest(had))
	if noted {
		plain.With = []*block.Op{{Kind: block.OpState, Queue: q.opts.LogID, Remove: []block.Desc{m.note}}}
	}
	return plain
}

// highest returns the lowest serial number above all of list.
func highest(list []Range) (end uint64) {
	for _, r := range list {
		end = max(end, r.Last&serialMask+1)
	}
	return end
}
