package raftlag

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Options configure a Log.
type Options struct {
	// Node is this member's id.
	Node string
	// Store is the log on disk. Its StoreLogs syncs, and may be repeated after an error.
	Store raft.LogStore
	// Budget bounds the buffer. Without one, it holds the entries of one call of StoreLogs.
	Budget *Budget
	// Followers lets the member use the buffer while it follows, too. That pays only if the leader
	// sends without waiting for acknowledgements.
	Followers bool
	// Sole lets the only member of a group use the buffer. Raft then takes entries for committed too
	// early, so the owner must call Log.AwaitCommit before it applies one.
	Sole bool
	// Allowed is asked before entries are buffered. It may be nil.
	Allowed func() bool
}

const (
	// maxWrite bounds the bytes of one write, so that a full buffer makes room in small steps.
	maxWrite = 4 << 20
	// retryPause is the time between two attempts of a write.
	retryPause = 200 * time.Millisecond
)

// Log is a raft.LogStore whose newest entries may be only in memory.
type Log struct {
	opts   Options
	raft   atomic.Pointer[raft.Raft] // nil before Start
	closed chan struct{}
	writer sync.WaitGroup

	mu       sync.Mutex
	changed  sync.Cond     // of buffer, err or acks
	buffer   []*buffered   // consecutive; an entry leaves only after Store shows it
	err      error         // of the last write; nil if buffer is empty
	syncTime time.Duration // moving average of how long an entry stays in buffer
	members  []raft.Server // the configuration of the entries in buffer
	acks     map[raft.ServerID]ack
}

var _ raft.MonotonicLogStore = (*Log)(nil)

// buffered is an entry that is not synced yet.
type buffered struct {
	raft.Log
	since time.Time
	then  []func() // see After
}

// New returns a Log that buffers nothing until Start.
func New(o Options) *Log {
	o.Budget = cmp.Or(o.Budget, new(Budget))
	l := &Log{opts: o, closed: make(chan struct{}), acks: map[raft.ServerID]ack{}}
	l.changed.L = &l.mu
	return l
}

// Start sets the Raft instance that uses the log.
func (l *Log) Start(r *raft.Raft) { l.raft.Store(r) }

// Close writes the buffer, and gives up at the first error. Call it once, after Raft has shut down.
func (l *Log) Close() {
	close(l.closed)
	l.writer.Wait()
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. It fails while an earlier entry cannot be written, which makes
// a leader step down.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if members, ok := l.mayBuffer(entries); ok {
		return l.add(entries, members)
	}
	if err := l.Flush(); err != nil {
		return err
	}
	return l.opts.Store.StoreLogs(entries)
}

// mayBuffer reports whether Raft may see entries before they are synced. It also returns the latest
// configuration, which only the calling goroutine changes.
func (l *Log) mayBuffer(entries []*raft.Log) ([]raft.Server, bool) {
	r := l.raft.Load()
	if r == nil || len(entries) == 0 || (r.State() != raft.Leader && !l.opts.Followers) {
		return nil, false
	}
	// The store may refuse a huge entry for good, and Raft must learn that at once.
	if slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand || len(e.Data) > maxWrite }) {
		return nil, false
	}
	members := r.GetConfiguration().Configuration().Servers
	sole := l.opts.Sole && len(members) == 1
	if !sole && !slices.ContainsFunc(members, l.otherVoter) {
		return nil, false
	}
	return members, l.opts.Allowed == nil || l.opts.Allowed()
}

func (l *Log) otherVoter(s raft.Server) bool {
	return s.Suffrage == raft.Voter && string(s.ID) != l.opts.Node
}

// add buffers entries as soon as there is room.
func (l *Log) add(entries []*raft.Log, members []raft.Server) error {
	bytes := footprint(entries...)
	l.mu.Lock()
	defer l.mu.Unlock()
	// An empty buffer always has room, so no group waits for another one's share of the budget. Entries
	// that follow a snapshot of the leader may leave a gap, and need an empty buffer.
	for l.err == nil && len(l.buffer) > 0 && (!l.opts.Budget.fits(bytes) || entries[0].Index != l.last()+1) {
		l.changed.Wait()
	}
	if l.err != nil {
		return l.err
	}
	l.opts.Budget.used.Add(bytes)
	idle, now := len(l.buffer) == 0, time.Now()
	for _, e := range entries {
		l.buffer = append(l.buffer, &buffered{Log: *e, since: now})
	}
	l.members = members
	if idle {
		l.writer.Go(l.write)
	}
	return nil
}

// write stores the buffer until it is empty.
func (l *Log) write() {
	for more := true; more; {
		batch := l.nextWrite()
		if err := l.opts.Store.StoreLogs(batch); err != nil {
			more = l.failed(err)
		} else {
			more = l.written(len(batch))
		}
	}
}

func (l *Log) nextWrite() (batch []*raft.Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for bytes := int64(0); len(batch) < len(l.buffer) && bytes < maxWrite; {
		e := &l.buffer[len(batch)].Log
		batch = append(batch, e)
		bytes += footprint(e)
	}
	return batch
}

// written removes n entries from the buffer, and reports whether any are left.
func (l *Log) written(n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = nil
	l.syncTime += (time.Since(l.buffer[0].since) - l.syncTime) / 16
	for range n {
		e := l.buffer[0]
		for i := 0; i < len(e.then); i++ { // After may add more meanwhile
			f := e.then[i]
			l.mu.Unlock()
			f()
			l.mu.Lock()
		}
		l.opts.Budget.used.Add(-footprint(&e.Log))
		l.buffer[0] = nil
		l.buffer = l.buffer[1:]
	}
	l.changed.Broadcast()
	return len(l.buffer) > 0
}

// failed passes err to all who wait. It reports whether to try again.
func (l *Log) failed(err error) bool {
	l.mu.Lock()
	l.err = err
	l.changed.Broadcast()
	l.mu.Unlock()
	if tasks.SleepUnless(l.closed, retryPause) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.buffer { // they stay, so that nobody takes them for synced
		l.opts.Budget.used.Add(-footprint(&e.Log))
	}
	return false
}

// last returns the last index in the buffer, or 0. mu is held.
func (l *Log) last() uint64 {
	if len(l.buffer) == 0 {
		return 0
	}
	return l.buffer[len(l.buffer)-1].Index
}

// lags reports whether an entry up to index is in the buffer. mu is held.
func (l *Log) lags(index uint64) bool { return len(l.buffer) > 0 && l.buffer[0].Index <= index }

// Await waits until the entries up to index that are stored now are synced, or cannot be written.
func (l *Log) Await(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.await(index, func() bool { return false })
}

// await is Await, but also returns nil once needless does. mu is held.
func (l *Log) await(index uint64, needless func() bool) error {
	for index = min(index, l.last()); l.lags(index) && !needless(); l.changed.Wait() {
		if l.err != nil {
			return l.err
		}
	}
	return nil
}

// Flush is Await for all entries.
func (l *Log) Flush() error { return l.Await(math.MaxUint64) }

// After calls f once the entries up to index are synced: now, or on another goroutine before Await
// returns for them. Calls with rising indexes keep their order. f must not wait for the Log.
func (l *Log) After(index uint64, f func()) {
	l.mu.Lock()
	lags := l.lags(index)
	if lags {
		e := l.buffer[min(index, l.last())-l.buffer[0].Index]
		e.then = append(e.then, f)
	}
	l.mu.Unlock()
	if !lags {
		f()
	}
}

// SyncTime estimates how long an entry waits for this member's disk.
func (l *Log) SyncTime() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.buffer) > 0 {
		return max(l.syncTime, time.Since(l.buffer[0].since))
	}
	return l.syncTime
}

// Unsynced returns an entry, which is read-only, if it is in the buffer. After nil, Options.Store has
// the entry if it exists.
func (l *Log) Unsynced(index uint64) *raft.Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.lags(index) || index > l.last() {
		return nil
	}
	return &l.buffer[index-l.buffer[0].Index].Log
}

// GetLog implements raft.LogStore.
func (l *Log) GetLog(index uint64, to *raft.Log) error {
	if e := l.Unsynced(index); e != nil {
		*to = *e
		return nil
	}
	return l.opts.Store.GetLog(index, to)
}

// bounds returns the first and last index in the buffer, or zeros.
func (l *Log) bounds() (first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.buffer) == 0 {
		return 0, 0
	}
	return l.buffer[0].Index, l.last()
}

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) {
	unsynced, _ := l.bounds()
	first, err := l.opts.Store.FirstIndex()
	return cmp.Or(first, unsynced), err
}

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) {
	if _, last := l.bounds(); last > 0 {
		return last, nil
	}
	return l.opts.Store.LastIndex()
}

// DeleteRange implements raft.LogStore.
func (l *Log) DeleteRange(from, to uint64) error {
	if err := l.Await(to); err != nil {
		return err
	}
	return l.opts.Store.DeleteRange(from, to)
}

// IsMonotonic implements raft.MonotonicLogStore, with the answer of Options.Store.
func (l *Log) IsMonotonic() bool {
	m, ok := l.opts.Store.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}
