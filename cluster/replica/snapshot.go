package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/journal"
)

// snapshots saves a member's state so that its log can be compacted. It implements
// raft.SnapshotStore.
//
// A snapshot file lists the blocks and their locations in the log or the node's store, but not
// their records. So a lagging follower is not sent that file. It receives a transfer: the leader's
// current state with all records, generated on demand.
type snapshots struct {
	disk   journal.Disk
	prefix string // of this group's file names
	member *member
	// kept is how many bytes of the log the next snapshot retains.
	kept atomic.Int64
	// cutAt returns the first entry to keep when a state is saved.
	cutAt func(*state) uint64
	// packs is Options.PacksTransfers.
	packs func() bool
	// window is Group.transferWindow.
	window func() bodypack.Window

	mu   tasks.Mutex
	name string // of the current file; empty if there is none
	last raft.SnapshotMeta
	// Entries after index retainAfter are kept until retainUntil, because the receiver of a
	// transfer needs them next.
	retainAfter uint64
	retainUntil time.Time

	end atomic.Pointer[raft.Log] // the snapshot's last entry, without data
}

var _ raft.SnapshotStore = (*snapshots)(nil)

const (
	idOwn      = "own"
	idReceived = "received"
)

func newSnapshots(disk journal.Disk, group uint64, keep int64) *snapshots {
	s := &snapshots{disk: disk, prefix: fmt.Sprintf("%d-", group)}
	s.kept.Store(keep)
	return s
}

func (s *snapshots) nameOf(st *state) string { return fmt.Sprintf("%s%020d", s.prefix, st.index) }

// spare returns the name of the second file in which a group of streams saves its snapshot. The
// file is small, and the segments are useless without it.
func (s *snapshots) spare() string { return s.prefix + "spare" }

// useSpare writes the snapshot file again from the spare.
func (s *snapshots) useSpare() error {
	st, err := s.read(s.spare())
	if err != nil {
		return err
	}
	return s.write(s.nameOf(st), encodeState(st))
}

func (s *snapshots) write(name string, b []byte) error {
	f, err := s.disk.Create(name, b, int64(len(b)))
	if err != nil {
		return err
	}
	return f.Close()
}

// openSnapshots returns the last state that was saved, an empty one if there is none.
func openSnapshots(disk journal.Disk, group uint64, keep int64) (*snapshots, *state, error) {
	s := newSnapshots(disk, group, keep)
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
	state, err := s.read(s.name)
	if err != nil {
		return nil, nil, err
	}
	for _, n := range names[:len(names)-1] { // left over from a crash
		if err := disk.Remove(n); err != nil {
			return nil, nil, err
		}
	}
	s.setLast(state)
	return s, state, nil
}

// read decodes a file. The error wraps errBadSnapshot if it is missing or damaged.
func (s *snapshots) read(name string) (st *state, err error) {
	f, err := s.disk.Open(name)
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
	if _, err := f.ReadAt(b, 0); diskread.Failed(err) {
		return nil, err
	}
	if st, err = decodeState(b); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", errBadSnapshot, name, err)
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

// keySnapshot is the stable-store key for the index of the last snapshot. It reveals a missing file
// even when the log is empty.
var keySnapshot = []byte("Snapshot")

// load reads the last snapshot, and repairs its spare. It returns nil if none was saved.
func (s *snapshots) load() (*state, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.name == "" {
		return nil, nil
	}
	st, err := s.read(s.name)
	if err == nil && s.member.streams != nil {
		if _, err = s.read(s.spare()); errors.Is(err, errBadSnapshot) {
			s.member.logger.Error("the spare snapshot of a group of streams is damaged, and is written again", "error", err)
			err = s.write(s.spare(), encodeState(st))
		}
	}
	return st, err
}

// errOlder means that a newer snapshot was saved in the meantime.
var errOlder = errors.New("there is a newer snapshot")

// save durably replaces the snapshot file with st. The journal must first have the entries that st
// points into, and the later ones that explain why some of its blocks are gone.
func (s *snapshots) save(st *state) error {
	if err := s.member.lag.Flush(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.index < s.last.Index {
		return errOlder
	}
	b := encodeState(st)
	if s.member.streams != nil { // first, so that the spare is never the older file
		if err := s.write(s.spare(), b); err != nil {
			return err
		}
	}
	name := s.nameOf(st)
	if err := s.write(name, b); err != nil {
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

// Open implements raft.SnapshotStore. It returns a transfer for a follower. For a snapshot that was
// just received it returns an empty reader, which Raft passes to Restore.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id == idReceived {
		s.mu.Lock()
		defer s.mu.Unlock()
		last := s.last
		return &last, io.NopCloser(strings.NewReader("")), nil
	}
	s.member.copying.RLock() // until the transfer is closed
	state, err := s.member.cloneWithParts()
	if err != nil {
		s.member.copying.RUnlock()
		return nil, nil, err
	}
	meta := metaOf(state, idOwn)
	out := newOutgoing(s.member, state)
	if len(out.blocks) > 0 && s.packs() {
		out.pack(s.window())
	}
	meta.Size = out.size
	if s.member.streams != nil { // it has no blocks, so it need not hold up compaction
		return &meta, io.NopCloser(bytes.NewReader(out.rest)), out.Close()
	}
	began := time.Now()
	out.closed = func() { s.retain(state.index, time.Since(began)) }
	return &meta, out, nil
}

// retainSlack is added to the time for which retain keeps the log.
const retainSlack = 10 * time.Second

// retain keeps the entries after a transfer's index for as long again as the transfer took, which
// is enough to send those that arrived meanwhile.
func (s *snapshots) retain(index uint64, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.retainUntil) {
		index = min(index, s.retainAfter)
	}
	s.retainAfter = index
	if until := now.Add(took + retainSlack); until.After(s.retainUntil) {
		s.retainUntil = until
	}
}

// needed returns index, or the first retained entry if that is lower.
func (s *snapshots) needed(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.retainUntil) {
		return index
	}
	return min(index, s.retainAfter+1)
}

// older reports whether index precedes the saved snapshot.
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

// sink receives a snapshot, either from fsmSnapshot.Persist or from the leader through Write.
type sink struct {
	to       *snapshots
	meta     raft.SnapshotMeta
	incoming *incoming // nil for a local snapshot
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

// Close implements raft.SnapshotSink. It saves and installs a snapshot received from the leader.
func (s *sink) Close() error {
	if s.incoming == nil {
		return nil
	}
	defer s.incoming.release()
	state, err := s.incoming.finish(nil)
	if streams := s.to.member.streams; err == nil && streams != nil {
		return streams.adopt(state)
	}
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

// fsmSnapshot is a copy of the state that is about to be saved. It implements raft.FSMSnapshot.
type fsmSnapshot struct {
	m     *member
	state *state
}

// Snapshot implements raft.FSM.
func (m *member) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return &fsmSnapshot{m, m.state.clone()}, m.halted.get() // Raft counts skipped entries as applied
}

// Persist implements raft.FSMSnapshot. Afterwards all but the retained tail of the log may be
// deleted.
func (i *fsmSnapshot) Persist(to raft.SnapshotSink) error {
	s, ok := to.(*sink)
	if !ok {
		return errors.New("not a sink of this package")
	}
	i.m.copying.Lock()
	defer i.m.copying.Unlock()
	if s.to.older(s.meta.Index) {
		return errOlder // the entries that this state refers to are gone
	}
	st := i.state
	if st.index > s.meta.Index {
		// A transfer has applied entries ahead of Raft, and then failed. Under Raft's index, the next
		// start would apply them twice.
		return errOlder
	}
	st.index, st.term, st.members, st.membersAt = s.meta.Index, s.meta.Term, s.meta.Configuration, s.meta.ConfigurationIndex
	if err := i.m.lag.Flush(); err != nil { // no earlier deletion may hit the copies; see member.remove
		return err
	}
	before := s.to.needed(s.to.cutAt(st))
	for _, q := range st.queues {
		for _, p := range q.parts {
			if p.bytes == nil {
				before = min(before, p.index)
			}
		}
	}
	before, err := i.m.copyOld(st, before, i.m.room)
	if err != nil {
		return err
	}
	if invariant.Checking {
		i.m.mu.RLock()
		// The live state keeps the old location of a block that was too damaged to copy.
		assert(errors.Join(st.check(before), i.m.state.check(0)))
		i.m.mu.RUnlock()
	}
	if err := s.to.save(st); err != nil {
		return err
	}
	i.m.log.Keep(before)
	return nil
}

// Release implements raft.FSMSnapshot.
func (i *fsmSnapshot) Release() {}

// never disables Raft's own snapshot threshold.
const never = math.MaxUint64
