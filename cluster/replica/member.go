package replica

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/journal"
)

// member is the Raft state machine: this node's copy of the group's queues. Raft applies entries on
// one goroutine, while others read concurrently.
type member struct {
	closing atomic.Bool // aborts copies and snapshot transfers
	halted  sharedError // wraps ErrHalted, or the error of a read or write
	// damaged, once set, is called when a block or entry is damaged.
	damaged atomic.Pointer[func(error)]
	// damagedEntry is the first entry that could not be applied because of damage, or 0.
	damagedEntry atomic.Uint64
	reads        readWatch
	reopen       func() // calls Options.OnReopen, once

	log     *journal.Log // the entries that are synced
	lag     *raftlag.Log // all entries
	store   block.Log    // the node's message store
	room    func() int64 // Options.Room
	logger  *slog.Logger
	streams *streamStore // nil in a group of quorum queues

	// copying is write-locked while records move to the store, by compaction or an incoming
	// transfer, and read-locked during an outgoing transfer. applying is held while entries are
	// applied and during an incoming transfer. The lock order is copying, applying, mu.
	copying  tasks.RWMutex
	applying tasks.Mutex

	copies   atomic.Uint64 // compactions that have copied blocks
	pressure pressure
	// roomShare is the room that a transfer needs for each missing byte, after one has run out of it.
	// copying guards it.
	roomShare float64

	mu    sync.RWMutex
	state *state
}

var _ raft.BatchingFSM = (*member)(nil)

// report passes a read error to the damaged callback, unless the error is transient.
func (m *member) report(err error) {
	if errors.Is(err, errTransient) {
		return
	}
	if tell := m.damaged.Load(); tell != nil {
		(*tell)(err)
	}
}

// Apply implements raft.FSM.
func (m *member) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. The result of an entry is true if it took effect.
func (m *member) ApplyBatch(list []*raft.Log) []any {
	if err := m.lag.AwaitCommit(list[len(list)-1].Index); err != nil {
		m.halted.set(err)
	}
	m.applying.Lock()
	defer m.applying.Unlock()
	return m.applyEntries(list)
}

// applyEntries applies committed entries. The caller holds applying.
func (m *member) applyEntries(list []*raft.Log) []any {
	results := make([]any, len(list))
	var unused []garbage
	m.mu.Lock()
	for i, l := range list {
		if l.Index <= m.state.index || m.halted.get() != nil { // a snapshot may include it
			continue
		}
		if m.streams != nil {
			m.streams.applied(l)
		}
		if l.Type == raft.LogConfiguration {
			m.state.members, m.state.membersAt = raft.DecodeConfiguration(l.Data), l.Index
			m.state.index, m.state.term = l.Index, l.Term
			continue
		}
		ok, r, err := m.apply(l)
		if err != nil {
			m.halted.set(fmt.Errorf("%w: entry %d: %w", ErrHalted, l.Index, err))
			m.logger.Error("this node takes no more part in a group of quorum queues", "error", m.halted.get())
		}
		results[i] = ok
		unused = append(unused, r...)
	}
	m.mu.Unlock()
	m.remove(unused)
	return results
}

// apply calls state.apply, and checks the result in tests. The caller holds mu.
func (m *member) apply(l *raft.Log) (ok bool, unused []garbage, err error) {
	if !invariant.Checking {
		return m.state.apply(l.Index, l.Term, l.Data)
	}
	before := *m.state
	if ok, unused, err = m.state.apply(l.Index, l.Term, l.Data); err == nil {
		// The journal shows only synced entries. lag is under test, so it is no witness.
		durable, _ := m.log.LastIndex()
		assert(m.state.checkEntry(&before, l.Data, ok, durable))
	}
	return ok, unused, err
}

// removeBatch bounds the blocks deleted by one operation, so that other writes do not wait long.
const removeBatch = 256

// remove deletes garbage from the node's store in the background, once the entries that made it
// garbage are synced here. Until then, a restart would need it again.
func (m *member) remove(unused []garbage) {
	if len(unused) > 0 {
		m.lag.After(math.MaxUint64, func() { m.removeNow(unused) })
	}
}

func (m *member) removeNow(unused []garbage) {
	for _, r := range unused {
		for part := range slices.Chunk(r.blocks, removeBatch) {
			m.store.Submit(&block.Op{Kind: block.OpDelete, Queue: r.queue, Remove: part, Lazy: true})
		}
	}
}

// cloneWithParts returns a copy of the state that includes the bytes of incomplete blocks. It
// cannot wait for them to complete: their leader may be gone, and the entry that discards them may
// need the acknowledgement of the follower that this copy is for. The caller holds copying.
func (m *member) cloneWithParts() (*state, error) {
	m.mu.RLock()
	s := m.state.clone()
	m.mu.RUnlock()
	for id, q := range s.queues {
		for i := range q.parts {
			b, err := m.read(id, 0, q.parts[i:i+1])
			if err != nil {
				return nil, fmt.Errorf("part of a block of queue %d: %w", id, err)
			}
			q.parts[i].bytes = b
		}
	}
	return s, nil
}

// Restore implements raft.FSM. It does nothing, because sink.Close has already installed the
// leader's snapshot.
func (m *member) Restore(io.ReadCloser) error { return nil }

// install replaces the state with one received from the leader. The caller holds copying and
// applying.
func (m *member) install(next *state) {
	if invariant.Checking {
		assert(next.check(next.index + 1))
	}
	var unused []garbage
	m.mu.Lock()
	for id, q := range m.state.queues {
		keep := map[block.Desc]bool{}
		if now := next.queues[id]; now != nil {
			for _, d := range now.inStore() {
				keep[d] = true
			}
		}
		unused = appendGarbage(unused, id, slices.DeleteFunc(q.inStore(), func(d block.Desc) bool { return keep[d] }))
	}
	m.state = next
	if m.streams != nil {
		m.streams.noteLack(false)
	}
	m.mu.Unlock()
	m.log.Keep(next.index + 1) // Raft now deletes the log, but keeps its cached last index
	m.remove(unused)
	m.logger.Info("this member has caught up by a snapshot", "index", next.index)
}

func (m *member) recovered(queue uint64) *block.Recovered {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state.recovered(queue)
}

// find returns the pieces of a block, or nil if there is no such block. The result is empty but not
// nil for a block that a transfer marked as deleted.
func (m *member) find(queue uint64, d block.Desc) []piece {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if q := m.state.queues[queue]; q != nil {
		if b := q.blocks.Get(d.Base); b != nil && b.desc.Count == d.Count && b.desc.Size == d.Size {
			if b.pieces == nil {
				return []piece{}
			}
			return b.pieces
		}
	}
	return nil
}

// uses reports whether the state still refers to the records of b at the same location.
func (m *member) uses(b queueBlock) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state.uses(b)
}

func (s *state) uses(b queueBlock) bool {
	if q := s.queues[b.queue]; q != nil {
		for base, now := range q.blocks.All() {
			if base <= b.desc.Base && b.desc.Base-base < uint64(now.desc.Count) {
				return len(b.pieces) == 0 || slices.ContainsFunc(now.pieces, func(p piece) bool { return p.index == b.pieces[0].index })
			}
		}
	}
	return false
}

// replayLog returns the state that results from all readable log entries, committed or not.
func (m *member) replayLog() *state {
	m.mu.RLock()
	s := m.state.clone()
	m.mu.RUnlock()
	var l raft.Log
	for index := s.index + 1; m.log.GetLog(index, &l) == nil; index++ {
		if l.Type != raft.LogCommand {
			continue
		}
		if _, _, err := s.apply(l.Index, l.Term, l.Data); err != nil {
			break
		}
	}
	return s
}

// errTransient marks a read that may succeed on retry.
var errTransient = errors.New("cannot be read for the moment")

// load reads the records of a block. The error wraps block.ErrCorrupt if the block is missing or
// damaged, but not if the failure is transient.
func (m *member) load(queue uint64, d block.Desc) ([]byte, error) {
	pieces := m.find(queue, d)
	for {
		records, err := m.read(queue, d.Base, pieces)
		if err == nil && len(records) == int(d.Size) {
			return records, nil
		}
		// It may have been copied to the store meanwhile, and its entries deleted.
		if now := m.find(queue, d); len(now) > 0 && (len(pieces) == 0 || &now[0] != &pieces[0]) {
			pieces = now
			continue
		}
		if err == nil {
			err = fmt.Errorf("%d bytes, want %d", len(records), d.Size)
		}
		if errors.Is(err, errTransient) {
			return nil, err
		}
		return nil, fmt.Errorf("replica: queue %d, offset %d: %w: %w", queue, d.Base, block.ErrCorrupt, err)
	}
}

// read returns the records in pieces. base is the offset of the first record.
func (m *member) read(queue, base uint64, pieces []piece) ([]byte, error) {
	size := 0
	for _, p := range pieces {
		size += int(p.size)
	}
	records := make([]byte, size)
	if err := m.readInto(records, queue, base, pieces); err != nil {
		return nil, err
	}
	return records, nil
}

// readInto is read into a buffer of the right size.
func (m *member) readInto(records []byte, queue, base uint64, pieces []piece) error {
	at := 0
	for _, p := range pieces {
		if err := m.readPiece(records[at:at+int(p.size)], queue, base, p); err != nil {
			m.watchPiece(err, queue, base, p)
			return err
		}
		at += int(p.size)
		base += uint64(p.count)
	}
	return nil
}

func (m *member) watchPiece(err error, queue, base uint64, p piece) {
	m.reads.note(err, func() error { return m.readPiece(make([]byte, p.size), queue, base, p) }, nil)
}

// readPiece fills b. The error wraps errTransient unless the piece is missing or damaged.
func (m *member) readPiece(b []byte, queue, base uint64, p piece) error {
	if p.bytes != nil {
		copy(b, p.bytes)
		return nil
	}
	if p.index == 0 {
		stored, err := m.store.Load(queue, storeDesc(base, p.count, p.size))
		if err != nil && !errors.Is(err, block.ErrCorrupt) {
			return fmt.Errorf("%w: %w", errTransient, err)
		}
		copy(b, stored)
		return err
	}
	if e := m.lag.Unsynced(p.index); e != nil {
		copy(b, e.Data[p.pos:])
		return nil
	}
	err := m.log.ReadData(p.index, p.pos, b)
	if diskread.Failed(err) {
		return fmt.Errorf("%w: %w", errTransient, err)
	}
	if err == nil && crc32.Checksum(b, castagnoli) != p.crc {
		return fmt.Errorf("entry %d is damaged at %d", p.index, p.pos)
	}
	return err
}
