package meta

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
)

// Raft keeps a snapshot in a directory named term-index-time. Its meta.json has the members, and a
// checksum of the state but none of itself. Raft skips a snapshot that it cannot read. So the log
// records the name of the newest one, and the checksum of its meta.json.
const (
	snapshotKey    = "Snapshot"
	snapshotFormat = "%s %d"
)

func snapshotDir(dir string) string { return filepath.Join(dir, "snapshots") }

// snapshotName is the name of a complete snapshot. The zero value is older than all others.
type snapshotName struct{ term, index, time uint64 }

func (n snapshotName) String() string { return fmt.Sprintf("%d-%d-%d", n.term, n.index, n.time) }

func (n snapshotName) before(o snapshotName) bool {
	return cmp.Or(cmp.Compare(n.term, o.term), cmp.Compare(n.index, o.index), cmp.Compare(n.time, o.time)) < 0
}

// parseSnapshotName returns the zero value for unfinished snapshots and stray files.
func parseSnapshotName(name string) (n snapshotName) {
	if _, err := fmt.Sscanf(name, "%d-%d-%d", &n.term, &n.index, &n.time); err != nil || n.String() != name {
		return snapshotName{}
	}
	return n
}

// checkSnapshot verifies the newest snapshot of a member against the record in its log, and returns
// its name and the record that it should have. A crash or an earlier release may have left a newer
// snapshot than the recorded one.
func checkSnapshot(dir string, recorded []byte) (newest snapshotName, record []byte, err error) {
	entries, err := os.ReadDir(snapshotDir(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return newest, nil, readError(snapshotDir(dir), err)
	}
	for _, e := range entries {
		if n := parseSnapshotName(e.Name()); newest.before(n) {
			newest = n
		}
	}
	var name string
	var want uint32
	_, _ = fmt.Sscanf(string(recorded), snapshotFormat, &name, &want) // there may be no record
	if newest.before(parseSnapshotName(name)) {
		return newest, nil, damaged(filepath.Join(snapshotDir(dir), name), "is missing")
	}
	if newest.index == 0 {
		return newest, nil, nil
	}
	path := filepath.Join(snapshotDir(dir), newest.String())
	sum, err := sumSnapshot(path, newest)
	if err == nil && name == newest.String() && sum != want {
		err = errors.New("meta.json has a wrong checksum")
	}
	return newest, fmt.Appendf(nil, snapshotFormat, newest, sum), readError(path, err)
}

// sumSnapshot compares a snapshot with its meta.json, and returns the checksum of that.
func sumSnapshot(path string, name snapshotName) (uint32, error) {
	text, err := diskread.File(filepath.Join(path, "meta.json"))
	if err != nil {
		return 0, err
	}
	var m struct {
		raft.SnapshotMeta
		CRC []byte
	}
	if json.Unmarshal(text, &m) != nil || m.ID != name.String() || m.Term != name.term || m.Index != name.index {
		return 0, errors.New("meta.json is not as it was written")
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if err := diskread.Copy(sum, filepath.Join(path, "state.bin")); err != nil {
		return 0, err
	}
	if !slices.Equal(sum.Sum(nil), m.CRC) {
		return 0, errors.New("state.bin has a wrong checksum")
	}
	return crc32.Checksum(text, castagnoli), nil
}

// snapshotStore is Raft's store of snapshots, with the record in the log.
type snapshotStore struct {
	raft.SnapshotStore
	dir string
	log *logStore
	// awaitSync keeps a snapshot from overtaking the log. It is nil unless the member runs.
	awaitSync func(index uint64) error
	mu        sync.Mutex // held while a snapshot is completed or verified
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if s.awaitSync != nil {
		if err := s.awaitSync(index); err != nil {
			return nil, err
		}
	}
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, t)
	if err != nil {
		return nil, err
	}
	return recordedSink{sink, sync.OnceValue(func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if err := sink.Close(); err != nil {
			return err
		}
		_, err := s.check()
		return err
	})}, nil
}

type recordedSink struct {
	raft.SnapshotSink
	close func() error
}

func (s recordedSink) Close() error { return s.close() }

// Open implements raft.SnapshotStore. It verifies the snapshot first, so that a leader never sends
// a damaged configuration.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if _, err := s.verify(); err != nil {
		s.log.suspects(err)
		return nil, nil, err
	}
	return s.SnapshotStore.Open(id)
}

// verify returns the name of the newest snapshot, even if that is damaged, and records a new one.
func (s *snapshotStore) verify() (snapshotName, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.check()
}

func (s *snapshotStore) check() (snapshotName, error) {
	recorded, err := s.log.Get([]byte(snapshotKey))
	if err != nil {
		return snapshotName{}, err
	}
	name, record, err := checkSnapshot(s.dir, recorded)
	if err == nil && !slices.Equal(record, recorded) && s.log.damage.Load() == nil {
		err = s.log.Set([]byte(snapshotKey), record)
	}
	return name, err
}
