package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
)

// Load reads the records of a stored block. The caller owns the result.
//
// The error wraps block.ErrCorrupt if the bytes are damaged or missing. That is logged and
// reported, unless the block was deleted, or is replicated and has no key. Other errors but
// ErrClosed are temporary I/O faults, and the caller should retry.
func (s *Store) Load(queue uint64, d block.Desc) ([]byte, error) {
	s.loading.RLock()
	defer s.loading.RUnlock()
	if s.drained.Load() {
		return nil, ErrClosed
	}
	records, err := s.readRecords(queue, d)
	if errors.Is(err, errMending) {
		return nil, fmt.Errorf("store: queue %d, offset %d: %w", queue, d.Base, err)
	}
	if diskread.Failed(err) {
		s.reportTrouble(err)
		return nil, fmt.Errorf("store: queue %d, offset %d: %w", queue, d.Base, err)
	}
	if err == nil {
		s.stats.loads.Add(1)
		return records, nil
	}
	if !errors.Is(err, block.ErrCorrupt) {
		err = fmt.Errorf("%w: %w", block.ErrCorrupt, err)
	}
	err = fmt.Errorf("store: queue %d, offset %d: %w", queue, d.Base, err)
	if errors.Is(err, errNotStored) && s.opt.Replicated(queue) {
		return nil, err // only its owner knows whether it was deleted before a restart
	}
	if !s.deleted(queue, d) {
		s.corrupt(queue, d.Base, err)
	}
	return nil, err
}

// readRecords reads and verifies a block, and reports nothing.
func (s *Store) readRecords(queue uint64, d block.Desc) (records []byte, err error) {
	mends := s.mends.Load()
	value, err := s.read(queue, d)
	s.pager.touch(max(len(value), minMapped))
	if err == nil {
		records, err = check(queue, d, value)
	}
	if err != nil && s.mendedSince(mends) {
		return nil, errMending
	}
	return records, err
}

// check compares a value with its description and returns the records in it.
func check(queue uint64, d block.Desc, value []byte) ([]byte, error) {
	h, records, err := block.ParseStored(value)
	if err != nil {
		return nil, err
	}
	if h.Queue != queue || h.Base != d.Base || h.Count != d.Count || h.Len != d.Size {
		return nil, fmt.Errorf("%w: block of queue %d, offset %d, %d records, %d bytes; want %d records, %d bytes",
			block.ErrCorrupt, h.Queue, h.Base, h.Count, h.Len, d.Count, d.Size)
	}
	return records, nil
}

// read returns a copy of the stored form of d.
func (s *Store) read(queue uint64, d block.Desc) ([]byte, error) {
	key := appendBlockKey(make([]byte, 0, maxKeyLen), s.epoch, queue, d)
	buf := make([]byte, 0, storedLen(d))
	value, err := s.readKey(buf, key)
	for err == nil && leanMeta(key, value) != 0 {
		lean := bytes.Clone(value)
		stored, failure := s.expand(buf, lean)
		if failure == nil {
			return stored, nil
		}
		// The block may have been thinned or deleted meanwhile, and the body freed.
		value, err = s.readKey(buf, key)
		if err == nil && bytes.Equal(value, lean) {
			return nil, failure
		}
	}
	for i := 1; err == nil && i < partsOf(d); i++ {
		value, err = s.readKey(value, appendPartKey(nil, key, i))
	}
	return value, err
}

var (
	errNotStored = fmt.Errorf("%w: not stored", block.ErrCorrupt)
	errNoValue   = fmt.Errorf("%w: the value is missing or has a wrong checksum", block.ErrCorrupt)
)

// readKey appends the value of key to buf. The janitor may move the value, and empty its file,
// between the look-up of the pointer and the use of it; then the next look-up finds the new place.
func (s *Store) readKey(buf, key []byte) (value []byte, err error) {
	s.reading.RLock()
	defer s.reading.RUnlock()
	for tried, moved := uint64(0), true; moved; {
		moved = false
		last := err
		err = s.view(func(txn *badger.Txn) error {
			item, err := txn.Get(key)
			if err != nil {
				return err
			}
			if last != nil && item.Version() == tried {
				return last
			}
			value, err = s.appendValue(buf, item)
			tried, moved = item.Version(), err != nil
			return err
		})
	}
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, errNotStored
	}
	return value, err
}

// view calls read with the current tree. Badger reads its tables from memory maps, and trusts what
// it finds there: a damaged length makes it panic.
func (s *Store) view(read func(*badger.Txn) error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: reading: %v", block.ErrCorrupt, p)
		}
	}()
	txn := s.db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	return diskread.Mapped(s.tables, func() error { return read(txn) })
}

// appendValue appends the value of item to buf. No collection may run meanwhile.
func (s *Store) appendValue(buf []byte, item *badger.Item) ([]byte, error) {
	stored, isPointer := storedValue(item)
	if !isPointer {
		return append(buf, stored...), nil
	}
	p := parsePointer(stored)
	f := s.valueFiles.get(s.db, p.file)
	if f == nil {
		return nil, errNoValue
	}
	f.lock.RLock()
	defer f.lock.RUnlock()
	if p.to > int64(len(*f.data)) {
		return nil, errNoValue
	}
	err := diskread.Mapped(f.file.Name(), func() error {
		entry := (*f.data)[p.from:p.to]
		e, sound, _ := parseLogEntry(entry)
		if !sound {
			return errNoValue
		}
		buf = append(buf, e.value...)
		return nil
	})
	if diskread.Failed(err) { // a page behind the end of the file faults too
		if info, err := f.file.Stat(); err == nil && info.Size() < p.to {
			return nil, errNoValue
		}
	}
	return buf, err
}

// deleted reports whether d is known to have a tombstone, as when a deletion races with a Load.
// Compaction removes the tombstone later.
func (s *Store) deleted(queue uint64, d block.Desc) bool {
	s.reading.RLock()
	defer s.reading.RUnlock()
	_, deleted, err := s.trace(appendBlockKey(nil, s.epoch, queue, d))
	return deleted && err == nil
}

// trace returns the last version of key in the tree or 0, and whether that is a tombstone.
func (s *Store) trace(key []byte) (version uint64, deleted bool, err error) {
	err = s.view(func(txn *badger.Txn) error {
		// NewKeyIterator reads tables before it returns. After a fault nobody could close it.
		it := txn.NewIterator(badger.IteratorOptions{AllVersions: true, Prefix: key})
		defer it.Close()
		it.Seek(key)
		if it.Valid() && bytes.Equal(it.Item().Key(), key) {
			version, deleted = it.Item().Version(), it.Item().IsDeletedOrExpired()
		}
		return nil
	})
	return version, deleted, err
}

// corrupt logs and reports a damaged block, once.
func (s *Store) corrupt(queue, base uint64, err error) {
	if !s.reported.first(blockID{queue, base}) {
		return
	}
	s.note(err)
	if s.opt.Replicated(queue) {
		s.stats.corruptCopies.Add(1)
		s.opt.Logger.Warn("stored copy of a replicated block is damaged", "queue", queue, "offset", base, "error", err)
	} else {
		s.stats.corrupt.Add(1)
		s.opt.Logger.Error("stored block is damaged", "queue", queue, "offset", base, "error", err)
	}
	if s.opt.OnCorrupt != nil {
		s.opt.OnCorrupt(queue, base, err)
	}
}

// reportedBlocks has the blocks that were reported as damaged.
type reportedBlocks struct {
	mu     sync.Mutex
	blocks map[blockID]bool
}

// maxReported bounds the memory of damaged blocks. Those beyond it are reported each time.
const maxReported = 1 << 16

// first reports whether a damaged block is met for the first time.
func (r *reportedBlocks) first(b blockID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.blocks == nil {
		r.blocks = make(map[blockID]bool)
	}
	known := r.blocks[b]
	if len(r.blocks) < maxReported {
		r.blocks[b] = true
	}
	return !known
}
