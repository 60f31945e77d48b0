package replica

import (
	"context"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// updateStream is Update for a stream. It preserves the offsets and times of the blocks.
func (m *Mirror) updateStream(ctx context.Context) (bytes int64, err error) {
	w := newStoreWriter(m.to)
	source := m.from.StreamBounds(m.queue)
	skipTo := func(offset uint64) {
		if offset > m.next {
			w.submit(block.TrimOp(m.queue, block.StreamPlace{Offset: offset}))
			m.next = offset
		}
	}
	for m.next < source.Next {
		if err := m.interrupted(ctx); err != nil {
			return 0, err
		}
		f, _, err := m.from.member.streams.read(m.queue, atOffset(m.next), flushBytes)
		if err != nil {
			return 0, err
		}
		if len(f.Data) == 0 { // the rest was trimmed
			skipTo(source.Next)
		}
		for b, end := range f.Blocks() {
			skipTo(b.First)
			d := block.Desc{Base: b.First, Count: b.Count, Size: uint32(len(b.Records))}
			w.submit(&block.Op{Kind: block.OpAppend, Queue: m.queue, Desc: d, Time: b.Time, Records: slices.Clone(b.Records)})
			m.next, bytes = end.Offset, bytes+int64(d.Size)
		}
		f.Buffer.Done()
	}
	m.updateStates(w, m.from.member.recovered(m.queue).States)
	if err := w.sync(); err != nil || m.to.StreamBounds(m.queue).First >= source.First {
		return bytes, err
	}
	first, err := m.to.SeekOffset(m.queue, source.First)
	if err != nil {
		return 0, err
	}
	w.submit(block.TrimOp(m.queue, first))
	return bytes, w.sync()
}
