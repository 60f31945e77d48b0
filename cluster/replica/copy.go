package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// What still lives in entries that are to be deleted is copied to the node's store before. Records are never stored there twice, not even
// for a moment: the store takes blocks that overlap for the leftovers of a merge, and keeps the longer one. So only records in entries are
// copied, those that follow each other in one block of the store, and what is left of a copy that did not come to its end is deleted,
// durably, before the next one.

// copied is a run of records that was copied to the store.
type copied struct {
	queue uint64
	base  uint64
	from  []piece // in the log
	to    piece
}

// copyOld copies what s has in entries before the given index to the node's store, durably, and puts the new places into s and into the
// member's state.
func (m *member) copyOld(s *state, before uint64) error {
	w := newStoreWriter(m.store)
	m.pressure.credit.Store(0)
	m.pressure.copying.Store(true)
	defer m.pressure.copying.Store(false)
	var done []copied
	for id, q := range s.queues {
		for _, b := range q.blocks.All() {
			if m.closing.Load() {
				return errors.Join(errClosing, w.undo())
			}
			if !slices.ContainsFunc(b.pieces, func(p piece) bool { return p.index > 0 && p.index < before }) {
				continue
			}
			done = append(done, m.copyBlock(w, id, b)...)
		}
	}
	if err := w.sync(); err != nil {
		return errors.Join(err, w.undo())
	}
	m.remove(m.replace(done))
	return nil
}

// copyBlock copies the records of b that are in the log. It changes b, which nobody else has. What is damaged is lost on this member: the
// log must not grow for ever because of it.
func (m *member) copyBlock(w *storeWriter, queue uint64, b *storedBlock) (done []copied) {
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
		if err == nil {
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
	return done
}

// replace puts the new places of records into the member's state. It returns what was deleted meanwhile.
func (m *member) replace(done []copied) (rest []remains) {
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
		rest = appendRemains(rest, id, gone)
	}
	return rest
}

// sweep deletes what the node's store has of the group's queues and the state does not know, durably. stored is what the store has found at
// its start.
func (m *member) sweep(stored map[uint64]*block.Recovered) error {
	w := newStoreWriter(m.store)
	for id, r := range stored {
		if m.state.queues[id] == nil && len(r.Blocks) > 0 { // a crash came within Group.Delete
			w.written = append(w.written, remains{id, r.Blocks})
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
					w.written = append(w.written, remains{id, []block.Desc{d}})
				}
			}
		}
	}
	return w.undo()
}

const (
	// maxWriting is how many bytes are on their way to the store.
	maxWriting = 4 << 20
	// syncEvery is how many bytes are written at most before they are synced. If all were synced at the end, the syncs of the journal, on which
	// publishers wait, would have to wait for them on the same disk.
	syncEvery = 4 << 20
)

// storeWriter puts blocks into the node's store. It implements block.OpOwner.
type storeWriter struct {
	store   block.Log
	written []remains
	hurry   bool // syncs do not keep the pace of lazy ops
	dirty   int  // bytes submitted since the last sync was

	mu      sync.Mutex
	idle    sync.Cond
	writing int // bytes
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
	w.written = append(w.written, remains{queue, []block.Desc{d}})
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
