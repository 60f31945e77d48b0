package meta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// The log has the format of raft-boltdb, which earlier releases use, with two additions that they
// ignore. Each entry is followed by its checksum. And each transaction writes a digest: its own id,
// and the sum of the checksums of all other records, which shows one that is changed or missing.
// A digest with an earlier id says that an earlier release has written since. The sequence number
// of logBucket is 1 once there is a digest.
var (
	logBucket    = []byte("logs") // entries by index
	stableBucket = []byte("conf") // term, vote, fence, checksum of the snapshot, digest
	digestKey    = []byte("Digest")
)

// logStore is Raft's log and stable store. Every change is synced. It is safe for concurrent use.
type logStore struct {
	path    string
	db      atomic.Pointer[bbolt.DB]
	damage  atomic.Pointer[error] // found while the store is open, and not yet repaired
	suspect chan struct{}         // capacity 1: a read has met damage

	// mu is held while the file is written or verified. The fields below describe the file's
	// expected contents, so that it can be rewritten.
	mu     sync.Mutex
	txid   uint64
	sum    uint64
	last   uint64
	stable map[string][]byte
}

func logPath(dir string) string { return filepath.Join(dir, "raft.db") }

// lockTimeout bounds the wait for another process to unlock the log.
const lockTimeout = time.Second

// openLog opens or creates a log. c is what checkFile has found in it.
func openLog(path string, c logContent) (*logStore, error) {
	// The list of free pages is found again at each start, which makes commits smaller.
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s", ErrDirInUse, path)
	} else if err != nil {
		return nil, fmt.Errorf("metadata log %s: %w", path, err)
	}
	s := &logStore{path: path, suspect: make(chan struct{}, 1), sum: c.sum, stable: c.stable}
	if s.stable == nil {
		s.stable = map[string][]byte{}
	}
	if n := len(c.runs); n > 0 {
		s.last = c.runs[n-1].last
	}
	s.db.Store(db)
	// A power cut loses even a synced file unless its directory is synced.
	if err := errors.Join(s.update(func(w *logWrite) error { return w.logs.SetSequence(1) }), syncDirs(filepath.Dir(path))); err != nil {
		return nil, errors.Join(fmt.Errorf("metadata log %s: %w", path, err), db.Close())
	}
	return s, nil
}

// createLog returns an empty log beside path, which the caller renames to path once it is complete.
func createLog(path string) (*logStore, error) {
	if err := os.RemoveAll(path + ".new"); err != nil {
		return nil, err
	}
	return openLog(path+".new", logContent{})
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
	return os.Rename(log.path, path) // openLog syncs the directory
}

func (s *logStore) Close() error { return s.db.Load().Close() }

// recordSum is the share of a record in the digest. It uses another polynomial than seal: the CRC
// of bytes that end with their own CRC does not depend on them.
func recordSum(key, value []byte) uint64 {
	return 1<<32 | uint64(crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, value))
}

func bigEndian(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// logWrite is a transaction that maintains the digest.
type logWrite struct {
	logs, stable *bbolt.Bucket
	sum          uint64
}

func (w *logWrite) put(b *bbolt.Bucket, key, value []byte) error {
	if old := b.Get(key); old != nil {
		w.sum -= recordSum(key, old)
	}
	w.sum += recordSum(key, value)
	return b.Put(key, value)
}

func (s *logStore) update(change func(*logWrite) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := logWrite{sum: s.sum}
	return s.db.Load().Update(func(tx *bbolt.Tx) (err error) {
		txid := uint64(tx.ID())
		if txid <= s.txid {
			return s.found(errors.New("the last commit is lost"))
		}
		if w.logs, err = tx.CreateBucketIfNotExists(logBucket); err != nil {
			return err
		}
		if w.stable, err = tx.CreateBucketIfNotExists(stableBucket); err != nil {
			return err
		}
		if err := change(&w); err != nil {
			return err
		}
		tx.OnCommit(func() { s.txid, s.sum = txid, w.sum })
		return w.stable.Put(digestKey, seal(append(bigEndian(txid), bigEndian(w.sum)...)))
	})
}

// found returns the error for damage that Raft has met, and asks for a repair.
func (s *logStore) found(cause error) error {
	signal(s.suspect)
	return damaged(s.path, cause.Error())
}

// view reads the entries. Damaged pages make bbolt panic or fault.
func (s *logStore) view(read func(*bbolt.Bucket) error) error {
	for {
		db := s.db.Load()
		err := db.View(func(tx *bbolt.Tx) (err error) {
			defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
			defer func() {
				if p := recover(); p != nil {
					err = s.found(fmt.Errorf("%v", p))
				}
			}()
			return read(tx.Bucket(logBucket))
		})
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
	err = s.view(func(b *bbolt.Bucket) error {
		if key, _ := b.Cursor().First(); key != nil {
			first = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return first, err
}

// LastIndex implements raft.LogStore.
func (s *logStore) LastIndex() (last uint64, err error) {
	err = s.view(func(b *bbolt.Bucket) error {
		if key, _ := b.Cursor().Last(); key != nil {
			last = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return last, err
}

var msgpack = func() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}()

// decodeEntry decodes and verifies the entry of an index. Those of earlier releases have a checksum
// of their commands only.
func decodeEntry(index uint64, value []byte, l *raft.Log) error {
	*l = raft.Log{}
	d := codec.NewDecoderBytes(bytes.Clone(value), msgpack)
	err := d.Decode(l)
	if err == nil && d.NumBytesRead() != len(value) {
		_, err = unseal(value)
	} else if err == nil && l.Type == raft.LogCommand {
		_, err = unseal(l.Data)
	}
	if err != nil || l.Index != index {
		return fmt.Errorf("entry %d is not as it was written", index)
	}
	return nil
}

// GetLog implements raft.LogStore.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	return s.view(func(b *bbolt.Bucket) error {
		value := b.Get(bigEndian(index))
		if value == nil {
			return raft.ErrLogNotFound
		}
		if err := decodeEntry(index, value, l); err != nil {
			return s.found(err)
		}
		return nil
	})
}

// StoreLog implements raft.LogStore.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	return s.update(func(w *logWrite) error {
		last := s.last
		for _, l := range logs {
			var value []byte
			if err := codec.NewEncoderBytes(&value, msgpack).Encode(l); err != nil {
				return err
			}
			if err := w.put(w.logs, bigEndian(l.Index), seal(value)); err != nil {
				return err
			}
			last = max(last, l.Index)
		}
		w.logs.Tx().OnCommit(func() { s.last = last })
		return nil
	})
}

// DeleteRange implements raft.LogStore.
func (s *logStore) DeleteRange(from, to uint64) error {
	return s.update(func(w *logWrite) error {
		var keys [][]byte // a cursor may skip records while it deletes
		c := w.logs.Cursor()
		for key, value := c.Seek(bigEndian(from)); key != nil && bytes.Compare(key, bigEndian(to)) <= 0; key, value = c.Next() {
			keys, w.sum = append(keys, key), w.sum-recordSum(key, value)
		}
		for _, key := range keys {
			if err := w.logs.Delete(key); err != nil {
				return err
			}
		}
		if to >= s.last {
			w.logs.Tx().OnCommit(func() { s.last = min(s.last, max(from, 1)-1) })
		}
		return nil
	})
}

// Set implements raft.StableStore.
func (s *logStore) Set(key, value []byte) error {
	return s.update(func(w *logWrite) error {
		w.stable.Tx().OnCommit(func() { s.stable[string(key)] = bytes.Clone(value) })
		return w.put(w.stable, key, value)
	})
}

// Get implements raft.StableStore. A key that was never set has an empty value.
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
	if err == nil && c.sum != s.sum {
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
		err = errors.Join(err, next.Set([]byte(key), value))
	}
	if err == nil {
		err = os.Rename(next.path, s.path)
	}
	if err != nil {
		return errors.Join(err, next.Close())
	}
	s.txid, s.sum = next.txid, next.sum
	old := s.db.Swap(next.db.Load())
	s.damage.Store(nil)
	return errors.Join(syncDirs(filepath.Dir(s.path)), old.Close())
}
