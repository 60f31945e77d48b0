package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

// logStore is Raft's log and stable store. raft-boltdb stores both, and logStore adds checksums
// (logsum.go) and a write-ahead log (tail.go). Every change is synced. It is safe for concurrent use.
type logStore struct {
	path    string
	db      atomic.Pointer[raftboltdb.BoltStore]
	file    atomic.Pointer[os.File] // for reading the id of the last commit, which the library does not tell
	readErr atomic.Pointer[error]   // of the last read that has failed
	damage  atomic.Pointer[error]   // found while the store is open, and not yet repaired
	suspect chan struct{}           // capacity 1: a read has failed or met damage
	retrier retrier
	// unreadableSince is when the scrub began to fail on the disk, or zero. The scrub owns it.
	unreadableSince time.Time

	// mu is held while the file is written or verified. The fields below describe the file's
	// expected contents, so that it can be rewritten.
	mu      sync.Mutex
	digests *digestFile
	digest
	tail   tail
	last   uint64 // including the tail
	stable map[string][]byte
	// entries holds the entrySum of each index. It is written under both locks, so that a read
	// need not wait for the disk.
	entriesMu sync.RWMutex
	entries   map[uint64]uint64
}

func logPath(dir string) string { return filepath.Join(dir, "raft.db") }

// lockTimeout bounds the wait for another process to unlock the log.
const lockTimeout = time.Second

// openLog opens or creates a log. c is what checkFile has found in it.
func openLog(path string, c logContent) (*logStore, error) {
	// The list of free pages is found again at each start, which makes commits smaller.
	db, err := raftboltdb.New(raftboltdb.Options{Path: path,
		BoltOptions: &bbolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s", ErrDirInUse, path)
	} else if err != nil {
		return nil, fmt.Errorf("metadata log %s: %w", path, err)
	}
	s := &logStore{path: path, suspect: make(chan struct{}, 1), digests: new(digestFile), digest: digest{sum: c.sum},
		stable: map[string][]byte{}, entries: map[uint64]uint64{}}
	maps.Copy(s.stable, c.stable)
	maps.Copy(s.entries, c.entries)
	if n := len(c.runs); n > 0 {
		s.last = c.runs[n-1].last
	}
	s.db.Store(db)
	file, err := os.Open(path)
	if err == nil {
		s.file.Store(file)
		s.txid, err = lastCommit(file)
	}
	if err == nil {
		s.digests.file, err = os.OpenFile(digestPath(path), os.O_CREATE|os.O_WRONLY, 0o600)
	}
	if err == nil { // a power cut loses even a synced file unless its directory is synced
		err = errors.Join(s.digests.file.Truncate(int64(len(s.encode()))), syncDirs(filepath.Dir(path)))
	}
	if err != nil {
		_ = s.Close() // some of it is not open
		return nil, fmt.Errorf("metadata log %s: %w", path, err)
	}
	s.digests.write(s.digest)
	if err := s.resumeTail(c.tail); err != nil {
		return nil, errors.Join(fmt.Errorf("metadata log %s: %w", path, err), s.Close())
	}
	return s, nil
}

// createLog returns an empty log beside path, which the caller installs once it is complete.
func createLog(path string) (*logStore, error) {
	if err := os.RemoveAll(path + ".new"); err != nil {
		return nil, err
	}
	return openLog(path+".new", logContent{})
}

// install moves a log of createLog to path. The caller syncs the directory.
func (s *logStore) install(path string) error {
	err := os.Remove(digestPath(path)) // first, so that it is never taken for that of the new log
	if err == nil {
		err = syncDirs(filepath.Dir(path))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(s.path, path); err != nil {
		return err
	}
	_ = os.Rename(digestPath(s.path), digestPath(path)) // the log is usable without
	return nil
}

// ensureLog creates the log at path if it is missing or has no bytes. bbolt would do that in place,
// and a first write torn by a power cut would look like damage.
func ensureLog(path string) error {
	if info, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) && (err != nil || info.Size() > 0) {
		return err
	}
	log, err := createLog(path)
	if err != nil {
		return err
	}
	if err := log.Close(); err != nil {
		return err
	}
	return log.install(path) // openLog syncs the directory
}

func (s *logStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeTail()
	return errors.Join(s.db.Load().Close(), s.file.Load().Close(), s.digests.close())
}

// update runs commit, which is one call of the library. If that succeeds, note brings the expected
// contents up to date. term says that it stores Raft's current term. mu is held.
func (s *logStore) update(term bool, commit func(*raftboltdb.BoltStore) error, note func()) error {
	before, err := lastCommit(s.file.Load())
	if err == nil && before < s.txid {
		return s.found(errCommitLost)
	}
	err = s.retrier.run(term, func() (err error) {
		before, err = lastCommit(s.file.Load()) // a failed attempt may have counted
		if err != nil {
			return err
		}
		if before < s.txid {
			return s.found(errCommitLost)
		}
		return diskread.Guard(s.path, func() error { return commit(s.db.Load()) })
	})
	if errors.Is(err, errTermDropped) {
		return nil
	} else if err != nil {
		return err
	}
	s.entriesMu.Lock()
	note()
	s.entriesMu.Unlock()
	s.txid = before + 1
	s.digests.write(s.digest)
	return nil
}

var errCommitLost = errors.New("the last commit is lost")

// suspects asks for a scrub after a read has returned err.
func (s *logStore) suspects(err error) {
	if diskread.Failed(err) {
		s.readErr.Store(&err)
	}
	tasks.Signal(s.suspect)
}

// explain adds the last read error to a failure of the start. Raft drops the causes of some.
func (s *logStore) explain(err error) error {
	if cause := s.readErr.Load(); cause != nil && !diskread.OfDisk(err) {
		return fmt.Errorf("%w: %w", err, *cause)
	}
	return err
}

// found returns the error for damage that Raft has met, and asks for a repair.
func (s *logStore) found(cause error) error {
	tasks.Signal(s.suspect)
	return damaged(s.path, cause.Error())
}

// view reads the entries. Damaged pages make bbolt panic. A fault may come from the disk or from a
// damaged page number, so the scrub decides.
func (s *logStore) view(read func(*raftboltdb.BoltStore) error) error {
	for {
		db := s.db.Load()
		err := func() (err error) {
			defer func() {
				if p := recover(); p != nil {
					err = s.found(fmt.Errorf("%v", p))
				}
			}()
			// This caches the meta pages. bbolt would keep its locks after a fault in those.
			if _, err := lastCommit(s.file.Load()); err != nil {
				return err
			}
			return diskread.Mapped(s.path, func() error { return read(db) })
		}()
		if diskread.Failed(err) {
			s.suspects(err)
		}
		if err == nil || db == s.db.Load() { // else rewrite has replaced it
			return err
		}
	}
}

// FirstIndex implements raft.LogStore. Its error keeps Raft from compacting a damaged file.
func (s *logStore) FirstIndex() (first uint64, err error) {
	if damage := s.damage.Load(); damage != nil {
		return 0, *damage
	}
	inTail := s.tail.first()
	err = s.view(func(db *raftboltdb.BoltStore) (err error) {
		first, err = db.FirstIndex()
		return err
	})
	return cmp.Or(first, inTail), err
}

// cut returns the index before the first entry, or 0 without entries. It answers while the disk
// hangs, unlike FirstIndex: bbolt locks readers out during the last write of a commit.
func (s *logStore) cut() uint64 {
	s.entriesMu.RLock()
	defer s.entriesMu.RUnlock()
	first := s.tail.first()
	for index := range s.entries {
		if first == 0 || index < first {
			first = index
		}
	}
	return max(first, 1) - 1
}

// LastIndex implements raft.LogStore.
func (s *logStore) LastIndex() (last uint64, err error) {
	if list := s.tail.list(); len(list) > 0 {
		return list[len(list)-1].Index, nil
	}
	err = s.view(func(db *raftboltdb.BoltStore) (err error) {
		last, err = db.LastIndex()
		return err
	})
	return last, err
}

// GetLog implements raft.LogStore.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	if s.tail.get(index, l) {
		return nil
	}
	return s.view(func(db *raftboltdb.BoltStore) error {
		*l = raft.Log{}
		err := db.GetLog(index, l)
		if errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
			return err
		}
		want := l.Extensions
		if len(want) == 0 { // an earlier release has written it, and checkFile has verified it
			s.entriesMu.RLock()
			sum, ok := s.entries[index]
			s.entriesMu.RUnlock()
			if want = bigEndian(sum); !ok {
				return raft.ErrLogNotFound // just deleted
			}
		}
		if l.Extensions = nil; err != nil || l.Index != index || !bytes.Equal(want, bigEndian(entrySum(l))) {
			return s.found(errChanged(index))
		}
		return nil
	})
}

// StoreLog implements raft.LogStore.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		own := *l // Raft shares l with its senders
		own.Extensions, sealed[i] = bigEndian(entrySum(l)), &own
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.append(sealed)
}

// commitLogs stores entries that have their checksums in the database. mu is held.
func (s *logStore) commitLogs(sealed []*raft.Log) error {
	return s.update(false, func(db *raftboltdb.BoltStore) error { return db.StoreLogs(sealed) }, func() {
		for _, l := range sealed {
			sum := binary.BigEndian.Uint64(l.Extensions)
			s.sum += sum - s.entries[l.Index]
			s.entries[l.Index], s.last = sum, max(s.last, l.Index)
		}
	})
}

// DeleteRange implements raft.LogStore.
func (s *logStore) DeleteRange(from, to uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.fold(); err != nil {
		return err
	}
	return s.update(false, func(db *raftboltdb.BoltStore) error { return db.DeleteRange(from, to) }, func() {
		for index, sum := range s.entries {
			if from <= index && index <= to {
				s.sum -= sum
				delete(s.entries, index)
			}
		}
		if to >= s.last {
			s.last = min(s.last, max(from, 1)-1)
		}
	})
}

// Set implements raft.StableStore.
func (s *logStore) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.set(key, value)
}

func (s *logStore) set(key, value []byte) error {
	return s.update(string(key) == "CurrentTerm", func(db *raftboltdb.BoltStore) error { return db.Set(key, value) }, func() {
		if old, ok := s.stable[string(key)]; ok {
			s.sum -= recordSum(key, old)
		}
		s.sum += recordSum(key, value)
		s.stable[string(key)] = bytes.Clone(value)
	})
}

// Get implements raft.StableStore. It returns the verified copy in memory. A key that was never
// set has an empty value.
func (s *logStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stable[string(key)], nil
}

// SetUint64 implements raft.StableStore.
func (s *logStore) SetUint64(key []byte, n uint64) error { return s.Set(key, bigEndian(n)) }

// GetUint64 implements raft.StableStore.
func (s *logStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if len(value) != 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

// verify reads the whole file. Writes wait for it.
func (s *logStore) verify() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := checkFile(s.path)
	if err == nil && (c.sum != s.sum || len(c.tail) < len(s.tail.list())) {
		err = damaged(s.path, "is not as it was written")
	}
	if errors.Is(err, ErrDamaged) {
		s.damage.Store(&err)
	}
	return err
}

// rewrite replaces the file by a new one with the entries after the index of a snapshot. It fails
// if one of those is damaged.
func (s *logStore) rewrite(snapshot uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var entries []*raft.Log
	for i := snapshot + 1; i <= s.last; i++ {
		entries = append(entries, new(raft.Log))
		if err := s.GetLog(i, entries[len(entries)-1]); err != nil {
			return err
		}
	}
	next, err := createLog(s.path)
	if err != nil {
		return err
	}
	err = next.StoreLogs(entries)
	for key, value := range s.stable {
		if key != tailKey {
			err = errors.Join(err, next.Set([]byte(key), value))
		}
	}
	if err == nil {
		err = next.install(s.path)
	}
	if err != nil {
		return errors.Join(err, next.Close())
	}
	s.entriesMu.Lock()
	s.digest, s.entries = next.digest, next.entries
	s.entriesMu.Unlock()
	next.file.Store(s.file.Swap(next.file.Load()))
	s.digests, next.digests = next.digests, s.digests
	next.db.Store(s.db.Swap(next.db.Load()))
	s.tail.drop()
	delete(s.stable, tailKey)
	s.damage.Store(nil)
	return errors.Join(syncDirs(filepath.Dir(s.path)), next.Close()) // next now has the old files
}
