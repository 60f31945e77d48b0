package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
)

// snapshots is where the state of a member is kept, so that its log can be cut. It implements raft.SnapshotStore.
//
// A snapshot on disk is a description: which blocks there are, and where their records are in the log or in the node's store. What a member
// gets that is too far behind is the present state of the leader, made when it is asked for, with all records.
type snapshots struct {
	disk   journal.Disk
	prefix string // of the names of this group's files
	member *member
	keep   int64 // bytes of the log that stay

	mu   sync.Mutex
	name string // of the file; empty: there is none
	last raft.SnapshotMeta
	// follow is the index of the last transfer, behind which the log stays until lent: the member that got it needs the rest.
	follow uint64
	lent   time.Time

	end atomic.Pointer[raft.Log] // its last entry, without content
}

var _ raft.SnapshotStore = (*snapshots)(nil)

const (
	idOwn      = "own"
	idReceived = "received"
)

// openSnapshots returns the last state that was saved, an empty one if there is none.
func openSnapshots(disk journal.Disk, group uint64, keep int64) (*snapshots, *state, error) {
	s := &snapshots{disk: disk, prefix: fmt.Sprintf("%d-", group), keep: keep}
	names, err := disk.List()
	if err != nil {
		return nil, nil, err
	}
	names = slices.DeleteFunc(names, func(n string) bool {
		index, ok := strings.CutPrefix(n, s.prefix)
		return !ok || len(index) != 20 || strings.Trim(index, "0123456789") != ""
	})
	slices.Sort(names) // indexes have a fixed width
	if len(names) == 0 {
		return s, newState(), nil
	}
	s.name = names[len(names)-1]
	for _, n := range names[:len(names)-1] { // a crash came before it was removed
		if err := disk.Remove(n); err != nil {
			return nil, nil, err
		}
	}
	state, err := s.read()
	if err != nil {
		return nil, nil, err
	}
	s.setLast(state)
	return s, state, nil
}

// read returns the state in the file. The error wraps errBadSnapshot if that is damaged.
func (s *snapshots) read() (st *state, err error) {
	f, err := s.disk.Open(s.name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w", errBadSnapshot, err)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	if _, err = f.ReadAt(b, 0); err == nil || err == io.EOF {
		st, err = decodeState(b)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", errBadSnapshot, s.name, err)
	}
	return st, nil
}

// removeSnapshots deletes the saved states of a group.
func removeSnapshots(disk journal.Disk, group uint64) error {
	names, err := disk.List()
	if err != nil {
		return err
	}
	for _, n := range names {
		if strings.HasPrefix(n, fmt.Sprintf("%d-", group)) {
			err = errors.Join(err, disk.Remove(n))
		}
	}
	return err
}

func metaOf(s *state, id string) raft.SnapshotMeta {
	return raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: id, Index: s.index, Term: s.term, Configuration: s.members, ConfigurationIndex: s.membersAt}
}

func (s *snapshots) setLast(st *state) {
	s.last = metaOf(st, idOwn)
	s.end.Store(&raft.Log{Index: st.index, Term: st.term, Type: termOnly})
}

// keySnapshot names the index of the last snapshot in the log's states. It shows that the file is
// missing when the log is empty.
var keySnapshot = []byte("Snapshot")

// verify reads the file of the last snapshot.
func (s *snapshots) verify() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.name == "" {
		return nil
	}
	_, err := s.read()
	return err
}

// errOlder says that a newer snapshot has come meanwhile.
var errOlder = errors.New("there is a newer snapshot")

// save makes s the state that the next start begins with.
func (s *snapshots) save(st *state) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.index < s.last.Index {
		return errOlder
	}
	b := encodeState(st)
	name := fmt.Sprintf("%s%020d", s.prefix, st.index)
	f, err := s.disk.Create(name, b, int64(len(b)))
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := s.member.log.SetUint64(keySnapshot, st.index); err != nil {
		return err
	}
	old := s.name
	s.name = name
	s.setLast(st)
	if old != "" && old != name {
		return s.disk.Remove(old)
	}
	return nil
}

// List implements raft.SnapshotStore.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.name == "" {
		return nil, nil
	}
	last := s.last
	return []*raft.SnapshotMeta{&last}, nil
}

// Open implements raft.SnapshotStore. Raft sends what it returns to a member, or, if a snapshot was received, only closes it after Restore.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id == idReceived {
		s.mu.Lock()
		defer s.mu.Unlock()
		last := s.last
		return &last, io.NopCloser(strings.NewReader("")), nil
	}
	s.member.copying.RLock() // until the transfer is closed
	state, err := s.member.whole()
	if err != nil {
		s.member.copying.RUnlock()
		return nil, nil, err
	}
	meta := metaOf(state, idOwn)
	out := newOutgoing(s.member, state)
	meta.Size = out.size
	began := time.Now()
	out.closed = func() { s.lend(state.index, time.Since(began)) }
	return &meta, out, nil
}

// lendSlack is how much longer the log stays after a transfer than that has taken.
const lendSlack = 10 * time.Second

// lend keeps the log behind a transfer that has taken so long: what has come meanwhile takes no longer to be sent.
func (s *snapshots) lend(index uint64, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.lent) {
		index = min(index, s.follow)
	}
	s.follow = index
	if until := now.Add(took + lendSlack); until.After(s.lent) {
		s.lent = until
	}
}

// needed returns the lowest of index and what is lent.
func (s *snapshots) needed(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.lent) {
		return index
	}
	return min(index, s.follow+1)
}

// older reports whether there is a later state than that at index.
func (s *snapshots) older(index uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return index < s.last.Index
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(_ raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersAt uint64,
	_ raft.Transport) (raft.SnapshotSink, error) {
	return &sink{to: s, meta: raft.SnapshotMeta{Index: index, Term: term, Configuration: members, ConfigurationIndex: membersAt}}, nil
}

// sink takes a snapshot: the state by way of image.Persist, or what a leader sends by Write.
type sink struct {
	to       *snapshots
	meta     raft.SnapshotMeta
	incoming *incoming // nil for a snapshot of this member
}

// ID implements raft.SnapshotSink.
func (s *sink) ID() string {
	if s.incoming != nil {
		return idReceived
	}
	return idOwn
}

// Write implements io.Writer.
func (s *sink) Write(b []byte) (int, error) {
	if s.to.member.closing.Load() {
		return 0, errClosing
	}
	if s.incoming == nil {
		s.incoming = newIncoming(s.to.member)
	}
	return s.incoming.w.Write(b)
}

// Close implements raft.SnapshotSink. What has come from a leader takes effect.
func (s *sink) Close() error {
	if s.incoming == nil {
		return nil
	}
	defer s.incoming.release()
	state, err := s.incoming.finish(nil)
	if err == nil {
		err = s.to.save(state)
	}
	if err == nil {
		s.to.member.install(state)
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *sink) Cancel() error {
	if s.incoming != nil {
		defer s.incoming.release()
		_, _ = s.incoming.finish(io.ErrUnexpectedEOF)
	}
	return nil
}

// image is the state at some index, to be saved. It implements raft.FSMSnapshot.
type image struct {
	m     *member
	state *state
}

// Snapshot implements raft.FSM.
func (m *member) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return &image{m, m.state.clone()}, m.halted.get() // Raft counts skipped entries as applied
}

// Persist implements raft.FSMSnapshot. Afterwards the log can go, but for its last bytes.
func (i *image) Persist(to raft.SnapshotSink) error {
	s, ok := to.(*sink)
	if !ok {
		return errors.New("not a sink of this package")
	}
	i.m.copying.Lock()
	defer i.m.copying.Unlock()
	if s.to.older(s.meta.Index) {
		return errOlder // and the log does not have what the image speaks of
	}
	st := i.state
	st.index, st.term, st.members, st.membersAt = s.meta.Index, s.meta.Term, s.meta.Configuration, s.meta.ConfigurationIndex
	before := s.to.needed(min(i.m.log.Before(s.to.keep, spanKept*s.to.keep/4), st.index+1))
	for _, q := range st.queues {
		for _, p := range q.parts {
			if p.bytes == nil {
				before = min(before, p.index)
			}
		}
	}
	if err := i.m.copyOld(st, before); err != nil {
		return err
	}
	if err := s.to.save(st); err != nil {
		return err
	}
	i.m.log.Keep(before)
	return nil
}

// Release implements raft.FSMSnapshot.
func (i *image) Release() {}

// never is for settings of Raft that would have it take snapshots by itself.
const never = math.MaxUint64
