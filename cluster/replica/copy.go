package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// Compaction copies live records from the log to the node's store before it deletes their entries.
// The store must never hold a record twice, even briefly: at startup it treats overlapping blocks
// as leftovers of a merge and keeps only the longer one. So only records that are still in the log
// are copied, each consecutive run as one block, and an unfinished copy is durably deleted before
// the next one starts.

// copied is a run of records that was copied to the store.
type copied struct {
	queue uint64
	base  uint64
	from  []piece // in the log
	to    piece
}

// copyOld durably copies to the node's store the blocks of s that have records in entries below
// index before. It records their new locations in s and in the member's state. Streams go to their
// segments instead.
//
// It copies the oldest first, and takes about half of the room at most. It stops at a block that it
// cannot read now. It returns the first entry that s may still refer to.
func (m *member) copyOld(s *state, before uint64, room func() int64) (uint64, error) {
	w := newStoreWriter(m.store)
	m.pressure.credit.Store(0)
	m.pressure.copying.Store(true)
	defer m.pressure.copying.Store(false)
	if m.streams != nil {
		return before, m.streams.secure(s)
	}
	var done []copied
	var taken int64
	for _, b := range m.toCopy(s, before) {
		if m.closing.Load() {
			return 0, errors.Join(errClosing, w.undo())
		}
		if taken += b.bytes; taken > room() { // asked each time, because other groups copy too
			before = b.first
			break
		}
		runs, whole := m.copyBlock(w, b.queue, b.storedBlock)
		done = append(done, runs...)
		if !whole {
			before = b.first
			break
		}
	}
	if err := w.sync(); err != nil {
		return 0, errors.Join(err, w.undo())
	}
	m.remove(m.replace(done))
	m.copies.Add(1)
	return before, nil
}

// loggedBlock is a block with records in the log.
type loggedBlock struct {
	queueBlock
	first uint64 // the oldest entry that it refers to
	bytes int64  // in the log
}

// inLog returns the blocks that have records in entries below index before, oldest first.
func (s *state) inLog(before uint64) (list []loggedBlock) {
	for id, q := range s.queues {
		for _, b := range q.blocks.All() {
			l := loggedBlock{queueBlock: queueBlock{id, b}, first: before}
			for _, p := range b.pieces {
				if p.index > 0 {
					l.first, l.bytes = min(l.first, p.index), l.bytes+int64(p.size)
				}
			}
			if l.first < before {
				list = append(list, l)
			}
		}
	}
	slices.SortFunc(list, func(a, b loggedBlock) int { return cmp.Compare(a.first, b.first) })
	return list
}

// copyBlock copies the records of b that are in the log. It modifies b, which must not be shared.
// This member gives up damaged records, because they must not block compaction. If it cannot read
// some for the moment, they stay in the log, and whole is false.
func (m *member) copyBlock(w *storeWriter, queue uint64, b *storedBlock) (done []copied, whole bool) {
	var pieces []piece
	base := b.desc.Base
	for i := 0; i < len(b.pieces); {
		if p := b.pieces[i]; p.index == 0 {
			pieces = append(pieces, p)
			base += uint64(p.count)
			i++
			continue
		}
		c := copied{queue: queue, base: base}
		for ; i < len(b.pieces) && b.pieces[i].index > 0; i++ {
			c.to.count += b.pieces[i].count
			c.to.size += b.pieces[i].size
			c.from = append(c.from, b.pieces[i])
		}
		records, err := m.read(queue, base, c.from)
		if errors.Is(err, errTransient) {
			b.pieces = slices.Concat(pieces, c.from, b.pieces[i:])
			return done, false
		}
		if err == nil {
			if b.gone != nil && b.whole() && m.leanStore() != nil {
				b.settledIn(base, c.to.count).Blank(records)
			}
			w.hurry = m.pressure.copied(len(records))
			w.put(queue, storeDesc(base, c.to.count, c.to.size), records)
			done = append(done, c)
		} else {
			m.logger.Error("stored block is damaged", "queue", queue, "offset", base, "error", err)
			m.report(err)
		}
		pieces = append(pieces, c.to)
		base += uint64(c.to.count)
	}
	b.pieces = pieces
	return done, true
}

// replace records the new locations in the member's state. It returns the copies of blocks that
// were deleted in the meantime.
func (m *member) replace(done []copied) (unused []garbage) {
	type place struct {
		index uint64
		pos   uint32
	}
	moved := map[uint64]map[place]*copied{}
	for i := range done {
		c := &done[i]
		if moved[c.queue] == nil {
			moved[c.queue] = map[place]*copied{}
		}
		moved[c.queue][place{c.from[0].index, c.from[0].pos}] = c
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, places := range moved {
		if q := m.state.queues[id]; q != nil {
			for _, b := range q.blocks.All() {
				var pieces []piece
				for i := 0; i < len(b.pieces); i++ {
					p := b.pieces[i]
					c := places[place{p.index, p.pos}]
					if c == nil {
						if pieces != nil {
							pieces = append(pieces, p)
						}
						continue
					}
					if pieces == nil {
						pieces = slices.Clone(b.pieces[:i])
					}
					pieces = append(pieces, c.to)
					i += len(c.from) - 1
					delete(places, place{p.index, p.pos})
				}
				if pieces != nil {
					b.pieces = pieces
				}
			}
		}
		var gone []block.Desc
		for _, c := range places {
			gone = append(gone, storeDesc(c.base, c.to.count, c.to.size))
		}
		unused = appendGarbage(unused, id, gone)
	}
	return unused
}

// sweep durably deletes the stored blocks that the state does not refer to. stored is what the
// node's store recovered for the group's queues at startup.
func (m *member) sweep(stored map[uint64]*block.Recovered) error {
	w := newStoreWriter(m.store)
	for id, r := range stored {
		if m.state.queues[id] == nil && len(r.Blocks) > 0 { // a crash interrupted Group.Delete
			w.written = append(w.written, garbage{id, r.Blocks})
		}
	}
	for id, q := range m.state.queues {
		known := map[uint64]uint32{}
		for _, b := range q.blocks.All() {
			for _, d := range b.inStore(nil) {
				known[d.Base] = d.Count
			}
		}
		if r := stored[id]; r != nil {
			for _, d := range r.Blocks {
				if known[d.Base] != d.Count {
					w.written = append(w.written, garbage{id, []block.Desc{d}})
				}
			}
		}
	}
	return w.undo()
}

const (
	// maxWriting bounds the bytes in flight to the store.
	maxWriting = 4 << 20
	// syncEvery bounds the bytes written between two syncs. One large sync at the end would delay
	// the journal's syncs on the same disk, and publishers wait for those.
	syncEvery = 4 << 20
)

// storeWriter writes to a block.Log with a bounded number of bytes in flight, and can undo its
// puts. It implements block.OpOwner.
type storeWriter struct {
	store   block.Log
	written []garbage
	hurry   bool // sync at once instead of lazily
	dirty   int  // bytes submitted since the last sync

	mu      sync.Mutex
	idle    sync.Cond
	writing int // bytes in flight
	ops     int
	err     error
}

func newStoreWriter(store block.Log) *storeWriter {
	w := &storeWriter{store: store}
	w.idle.L = &w.mu
	return w
}

func (w *storeWriter) submit(op *block.Op) {
	w.mu.Lock()
	for w.writing > maxWriting {
		w.idle.Wait()
	}
	w.writing += len(op.Records)
	w.ops++
	w.mu.Unlock()
	op.Owner = w
	w.store.Submit(op)
}

func (w *storeWriter) put(queue uint64, d block.Desc, records []byte) {
	w.written = append(w.written, garbage{queue, []block.Desc{d}})
	w.submit(&block.Op{Kind: block.OpPut, Queue: queue, Desc: d, Records: records, Lazy: true})
	if w.dirty += len(records); w.dirty >= syncEvery {
		w.dirty = 0
		w.submit(&block.Op{Kind: block.OpSync, Lazy: !w.hurry})
	}
}

// sync returns when everything is durable.
func (w *storeWriter) sync() error {
	w.submit(&block.Op{Kind: block.OpSync})
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.ops > 0 {
		w.idle.Wait()
	}
	if w.err != nil {
		return fmt.Errorf("copying to the store: %w", w.err)
	}
	return nil
}

// undo deletes what was written, durably.
func (w *storeWriter) undo() error {
	w.mu.Lock()
	w.err = nil
	w.mu.Unlock()
	for _, r := range w.written {
		w.submit(&block.Op{Kind: block.OpDelete, Queue: r.queue, Remove: r.blocks, Lazy: true})
	}
	if len(w.written) == 0 {
		return nil
	}
	w.written = nil
	return w.sync()
}

// Claim implements block.OpOwner.
func (w *storeWriter) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (w *storeWriter) Done(op *block.Op, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing -= len(op.Records)
	w.ops--
	if w.err == nil {
		w.err = err
	}
	w.idle.Broadcast()
}
