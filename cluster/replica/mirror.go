package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Mirror incrementally copies a queue from this node's member of one group to another group that
// this node leads. It preserves offsets, the delivered mark and state values, so the next engine
// sees only a change of leader. It is not safe for concurrent use.
type Mirror struct {
	from  *Group
	to    *LeaderLog
	queue uint64
	skip  uint64 // name of a state value that is not copied

	// The contents of the target.
	blocks map[uint64]mirrored // by Base
	states map[uint64]string
	next   uint64 // offset, of a stream
}

// mirrored is a block that was copied.
type mirrored struct {
	desc block.Desc
	gone []uint64
}

// NewMirror deletes any data of the queue in to, and returns a Mirror that copies everything except
// the state value named skip.
func NewMirror(from *Group, to *LeaderLog, queue, skip uint64) *Mirror {
	to.DropQueue(queue)
	return &Mirror{from: from, to: to, queue: queue, skip: skip, blocks: map[uint64]mirrored{}, states: map[uint64]string{}}
}

// Update copies the changes since the last call, waits until they are committed, and returns the
// size of the copied records. paused means that the source no longer changes; otherwise Update
// skips blocks that are deleted while it runs. After an error the Mirror is unusable. Errors:
// ErrSteppedDown, the cause of ctx, and read errors.
func (m *Mirror) Update(ctx context.Context, paused bool) (bytes int64, err error) {
	if m.from.opts.Streams {
		return m.updateStream(ctx)
	}
	now := m.from.member.recovered(m.queue)
	w := newStoreWriter(m.to)
	m.deleteOthers(w, now.Blocks) // first: a merged block overlaps its inputs
	for _, d := range now.Blocks {
		have, ok := m.blocks[d.Base]
		if !ok {
			records, err := m.load(ctx, d)
			if errors.Is(err, block.ErrCorrupt) && !paused && m.from.member.find(m.queue, d) == nil {
				continue
			}
			if err != nil {
				return 0, err
			}
			w.submit(&block.Op{Kind: block.OpPut, Queue: m.queue, Desc: d, Records: records})
			bytes += int64(len(records))
		}
		gone := now.Gone[d.Base]
		if !slices.Equal(gone, have.gone) {
			w.submit(&block.Op{Kind: block.OpGone, Queue: m.queue, Desc: d, Gone: gone})
		}
		m.blocks[d.Base] = mirrored{d, gone}
	}
	m.updateStates(w, now.States)
	w.submit(&block.Op{Kind: block.OpMark, Queue: m.queue, Mark: now.Mark})
	return bytes, w.sync()
}

// load reads a block from the source, unless ctx or the target's epoch has ended.
func (m *Mirror) load(ctx context.Context, d block.Desc) ([]byte, error) {
	if err := m.interrupted(ctx); err != nil {
		return nil, err
	}
	return m.from.member.load(m.queue, d)
}

func (m *Mirror) interrupted(ctx context.Context) error {
	if tasks.Closed(m.to.Over()) {
		return ErrSteppedDown
	}
	return context.Cause(ctx)
}

// deleteOthers deletes the copied blocks that are not among list.
func (m *Mirror) deleteOthers(w *storeWriter, list []block.Desc) {
	kept := make(map[uint64]mirrored, len(list))
	for _, d := range list {
		if have, ok := m.blocks[d.Base]; ok && have.desc == d {
			kept[d.Base] = have
			delete(m.blocks, d.Base)
		}
	}
	for _, b := range m.blocks {
		w.submit(&block.Op{Kind: block.OpDelete, Queue: m.queue, Remove: []block.Desc{b.desc}})
	}
	m.blocks = kept
}

func (m *Mirror) updateStates(w *storeWriter, list []block.State) {
	next := make(map[uint64]string, len(list))
	for _, s := range list {
		if s.Desc.Base == m.skip {
			continue
		}
		if next[s.Desc.Base] = string(s.Value); m.states[s.Desc.Base] != string(s.Value) {
			w.submit(&block.Op{Kind: block.OpState, Queue: m.queue, Desc: s.Desc, Records: s.Value})
		}
		delete(m.states, s.Desc.Base)
	}
	for name, value := range m.states {
		w.submit(&block.Op{Kind: block.OpState, Queue: m.queue, Remove: []block.Desc{{Base: name, Size: uint32(len(value))}}})
	}
	m.states = next
}
