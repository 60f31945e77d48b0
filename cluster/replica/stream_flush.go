package replica

import (
	"cmp"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/segment"
)

// flushBytes is how many bytes of entries start a flush, and the size of its writes.
const flushBytes = 1 << 20

// streamStore keeps a member's streams in segment files.
type streamStore struct {
	g        *Group
	m        *member
	segments *segment.Store
	// replayTo is the last index of the log at startup. Until the member has applied it, the state
	// may refer to segments that a trim has deleted.
	replayTo atomic.Uint64

	// writing is held while segments are written or reclaimed. It is locked after member.applying
	// and before member.mu.
	writing   tasks.Mutex
	unflushed int           // bytes of entries since the last signal on due; guarded by member.mu
	held      atomic.Int64  // bytes of entries that no flush has covered
	due       chan struct{} // capacity 1: starts a flush
	lacking   chan struct{} // capacity 1: there is a new gap

	unwritable sharedError // the result of the last flush
	unfilled   sharedError // why the last fillSome has stopped
	lack       atomic.Pointer[lack]
	source     atomic.Pointer[string] // the member that answered the last fetch
	answering  sync.WaitGroup

	idle idleLog
}

func openStreamStore(g *Group) (*streamStore, error) {
	s := &streamStore{g: g, m: g.member, due: make(chan struct{}, 1), lacking: make(chan struct{}, 1)}
	last, _ := g.log.LastIndex()
	s.replayTo.Store(last)
	live := map[segment.ID]segment.Range{}
	for st := range s.m.state.streams {
		live[st.id] = st.Range
	}
	var err error
	if s.segments, err = segment.Open(g.opts.Segments, g.opts.SegmentSize, live); err != nil {
		return nil, err
	}
	s.noteLack(false)
	return s, nil
}

// applied is called for each entry, with member.mu held. Up to a segment of entries stays in
// memory for the flush: once it has to read them from the disk, it falls further behind.
func (s *streamStore) applied(l *raft.Log) {
	s.m.state.noteTerm(l)
	if invariant.Checking && s.m.lag.Unsynced(l.Index) == nil {
		s.report(invariant.Promised, l.Index)
	}
	s.m.state.hold = s.held.Add(int64(len(l.Data))) <= s.g.opts.SegmentSize
	if s.unflushed += len(l.Data); s.unflushed >= flushBytes {
		s.unflushed = 0
		tasks.Signal(s.due)
	}
}

// maxBehind is how many bytes of entries the flush may lag before new ones wait for it.
const maxBehind = 16 << 20

// admit waits, for at most longestHold, until entries may be stored. It does not wait for a flush
// that fails, because the entries may free the space that it needs.
func (s *streamStore) admit() {
	for waited := time.Duration(0); s.held.Load() > maxBehind && s.unwritable.get() == nil && waited < longestHold; {
		began := time.Now()
		tasks.Signal(s.due)
		time.Sleep(time.Millisecond)
		waited += time.Since(began)
	}
}

// views returns copies of the streams for which want is true.
func (s *streamStore) views(want func(*streamState) bool) (list []streamState) {
	s.m.mu.RLock()
	defer s.m.mu.RUnlock()
	for st := range s.m.state.streams {
		if want(st) {
			list = append(list, *st)
		}
	}
	return list
}

// change calls f with member.mu held, unless the stream was dropped.
func (s *streamStore) change(id segment.ID, f func(*streamState)) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if st := s.m.state.stream(id); st != nil {
		f(st)
	}
}

// run moves the tails to the segments and frees what was trimmed, until the member closes. Entries
// are applied without it, so a trim takes effect even if the disk is full.
func (s *streamStore) run() {
	tick := clock.NewTicker(min(compactEvery, s.g.opts.Timeout/4))
	defer tick.Stop()
	for reclaim := false; ; {
		select {
		case <-tick.C():
			reclaim = true
		case <-s.due:
		case <-s.g.stop:
			return
		}
		var err error
		s.writing.Lock()
		if reclaim {
			reclaim, err = s.reclaim()
		}
		err = cmp.Or(s.flush(), err)
		s.writing.Unlock()
		if err != nil && s.unwritable.get() == nil && !errors.Is(err, errClosing) {
			s.m.logger.Error("the segments of streams cannot be written, so their messages stay in the journal", "group", s.g.opts.ID, "error", err)
		}
		if s.unwritable.set(err); reclaim {
			tasks.Signal(s.due)
		}
	}
}

// reclaim frees some of the disk space that no stream needs. It waits until the entries that made it
// unnecessary are durable in this member's log, so it need not wait for a snapshot. writing is held,
// so what is applied meanwhile has no segments yet.
func (s *streamStore) reclaim() (more bool, err error) {
	live, applied := s.liveRanges()
	if err := s.m.lag.Await(applied); err != nil {
		return false, err
	}
	return s.segments.Reclaim(func(id segment.ID) segment.Range { return live[id] })
}

// liveRanges returns what the streams need of their segments after the entry applied.
func (s *streamStore) liveRanges() (live map[segment.ID]segment.Range, applied uint64) {
	s.m.mu.RLock()
	defer s.m.mu.RUnlock()
	live = make(map[segment.ID]segment.Range, len(s.m.state.queues))
	for st := range s.m.state.streams {
		r := st.Range
		if len(st.gaps) > 0 && !st.gaps[0].damaged && st.gaps[0].From.Position == r.From.Position {
			r.From = st.gaps[0].To // see adopt
		}
		live[st.id] = r
	}
	return live, s.m.state.index
}

// flush writes the blocks that are in the tails now. A block that is damaged in the log becomes a
// gap. writing is held.
func (s *streamStore) flush() error {
	held := s.held.Load()
	for _, st := range s.views(func(st *streamState) bool { return len(st.tail) > 0 }) {
		for len(st.tail) > 0 {
			if s.m.closing.Load() {
				return errClosing
			}
			f, err := s.m.readTail(st.id, st.tail, flushBytes)
			if errors.Is(err, errTransient) {
				return err
			}
			if err != nil {
				f.Range = st.tail[0].Range
				s.noteDamage(st.id, f.Range)
			} else if err := s.write(st.id, f); err != nil {
				return err
			}
			s.m.pressure.copied(len(f.Data))
			covered := min(held, f.Bytes())
			held -= covered
			s.held.Add(-covered)
			st.dropTail(f.To.Position)
			s.change(st.id, func(live *streamState) { live.dropTail(f.To.Position) })
		}
		s.change(st.id, func(live *streamState) { live.tail = slices.Clone(live.tail) }) // frees the entries
	}
	s.held.Add(-held)
	return nil
}

// write stores and releases f. writing is held.
func (s *streamStore) write(id segment.ID, f segment.Frames) error {
	defer f.Buffer.Done()
	err := s.segments.Write(id, f)
	if s.g.current() == nil { // only the leader serves readers
		s.segments.EvictBehind(id, f.Range)
	}
	return err
}

// readTail returns the first block of tail, and more up to limit bytes. It stops at a block that it
// cannot read, and fails if that is the first.
func (m *member) readTail(id segment.ID, tail []tailBlock, limit int64) (segment.Frames, error) {
	from, n := tail[0].From, 1
	for n < len(tail) && tail[n].To.Position-from.Position <= limit {
		n++
	}
	data, buffer := segment.Allocate(tail[n-1].To.Position - from.Position)
	read := segment.Range{From: from, To: from}
	for _, b := range tail[:n] {
		frame := data[read.Bytes():][:b.Bytes()]
		if err := m.readInto(frame[segment.HeaderLen:], id.Queue, 0, b.pieces); err != nil {
			if read.Bytes() > 0 {
				break
			}
			buffer.Done()
			return segment.Frames{}, err
		}
		crc := b.pieces[0].crc
		if len(b.pieces) > 1 {
			crc = crc32.Checksum(frame[segment.HeaderLen:], castagnoli)
		}
		id.PutHeader(frame, b.Range, crc)
		read.To = b.To
	}
	return segment.Frames{Range: read, Data: data[:read.Bytes()], Buffer: buffer}, nil
}

// secure prepares an earlier copy of the state for saving. Afterwards each of its blocks is durable
// in the segments, listed in a gap, or deleted by a later entry. member.copying is held.
func (s *streamStore) secure(snapshot *state) error {
	s.writing.Lock()
	err := s.flush()
	for st := range snapshot.streams {
		if live := s.m.view(st.id.Queue); live.id == st.id {
			st.gaps = within(live.gaps, st.Range) // before the sync, which must cover what was filled
		}
	}
	s.writing.Unlock()
	if err != nil {
		return err
	}
	return s.sync()
}

func (s *streamStore) sync() error {
	if planted.On(planted.UnsyncedSegments) {
		return nil
	}
	err := s.segments.Sync()
	if errors.Is(err, segment.ErrSync) && s.m.halted.get() == nil { // member.copying is held
		s.m.halted.set(err)
		s.m.reopen()
	}
	return err
}

const (
	// streamLogShare is the fraction of Options.KeepLog that a group of streams retains. It needs
	// less than other groups, because a member beyond the log fetches only what it has missed.
	streamLogShare = 4
	// idleTimeouts is how many Options.Timeout without an append make a group of streams idle.
	idleTimeouts = 3
)

// idleLog is the state of streamStore.retention.
type idleLog struct {
	appended int64     // sum of the streams' end positions
	since    time.Time // when that changed, or the log was last emptied
}

// retention returns how many bytes of the log a compaction retains now. An idle group retains none,
// so that its messages do not take disk space twice, or after they were trimmed. Only Group.compact
// calls it.
func (s *streamStore) retention() int64 {
	o, appended := &s.g.opts, int64(0)
	s.m.mu.RLock()
	for st := range s.m.state.streams {
		appended += st.To.Position
	}
	s.m.mu.RUnlock()
	worthwhile := s.g.log.Bytes() >= o.KeepLog/256 || s.g.log.Span() > 0
	if appended != s.idle.appended || s.idle.since.IsZero() {
		s.idle = idleLog{appended, time.Now()}
	} else if worthwhile && time.Since(s.idle.since) >= idleTimeouts*o.Timeout {
		s.idle.since = time.Now()
		return 0
	}
	return o.KeepLog / streamLogShare
}
