package store

import (
	"errors"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
)

// memtable estimates how full Badger's memtable is, which Badger does not expose. If a transaction
// finds it full, Badger flushes it to a table and syncs that, which makes its keys durable whether
// or not their values are. Before this can happen, the committer syncs the values and forces the
// rotation itself.
type memtable struct {
	id   uint64 // file number of the current memtable
	size int64
	// tree and log are upper bounds on the bytes that Badger counts for the skip list and the
	// write-ahead log. The memtable may be full when either reaches size.
	tree, log int64
}

// What Badger counts at most, in bytes, beside keys and values. Nodes of its skip list have towers
// of random height, each level with a third of the probability of the one below. Two levels on
// average and 64 more are exceeded once in 2^64 memtables.
const (
	treeBase      = 128 + 64*4            // the first node, and the towers' 64 levels
	treeEntry     = 23 + 2*4 + 8 + 3      // node and padding, tower, version, meta
	logEntryBytes = 2 + 3 + 5 + 1 + 8 + 4 // meta, lengths, expiry, version, checksum
	logCommit     = 64                    // the entry that ends a transaction
	pointerLen    = 12                    // of a value in the value log
)

// add counts a transaction of n entries whose keys and inlined values have the given bytes.
func (m *memtable) add(n, bytes int64) {
	m.tree += bytes + n*(pointerLen+treeEntry)
	m.log += logBytes(n, bytes)
}

// logBytes returns an upper bound on the size of such a transaction in the memtable's log.
func logBytes(n, bytes int64) int64 { return bytes + n*(pointerLen+logEntryBytes) + logCommit }

// full says that the next transaction may find the memtable full.
func (m *memtable) full() bool { return max(m.tree, m.log) >= m.size }

// headroom is the part of the memtable and its log that only delivered marks use, on a full disk. It is
// allocated ahead, so no other program can take it. Each mark lets a queue deliver thousands of messages.
func (m *memtable) headroom() int64 { return m.size / 16 }

// lacksHeadroom says that a transaction, described as for add, would take some of the headroom.
func (m *memtable) lacksHeadroom(n, bytes int64) bool {
	after := *m
	after.add(n, bytes)
	return max(after.tree, after.log) > m.size-m.headroom()
}

// rotated reports whether id is a new memtable, and resets the counts if so.
func (m *memtable) rotated(id uint64) bool {
	if id == m.id {
		return false
	}
	m.id, m.tree, m.log = id, treeBase, 0
	return true
}

// rotate syncs the current memtable and its values, and then forces Badger to start a new one.
func (c *committer) rotate() error {
	c.redo.abandon()
	if err := c.syncValues(); err != nil {
		return err
	}
	// The next memtable's anchor must not become durable before these keys.
	if err := c.persist(c.sync.syncKeys); err != nil {
		return err
	}
	// With the mark, a start can tell torn padding from damage.
	c.markSynced()
	if err := c.s.mark.sync(); err != nil {
		c.s.note(err)
	}
	if err := c.persist(c.sync.room); err != nil {
		return err
	}
	if err := allocateFile(c.keyLog.next, min(2*c.s.opt.MemTable, maxFolio)); err != nil {
		return err
	}
	m := c.s.memtable
	for range m.size/padKeyLen + 2 {
		// A short entry makes Badger check whether the memtable is full; a long one fills it. Both
		// are tombstones, which compaction drops.
		for _, length := range []int{padKeyLenMin, padKeyLen} {
			if err := c.pad(length); err != nil {
				return err
			}
			rotated := m.rotated(c.keyLog.id)
			if m.add(1, int64(length)); rotated {
				c.s.compactor.expect()
				c.needKeys = true // for the mark of the last sync
				return nil
			}
		}
	}
	return errors.New("a full memtable is still in use")
}

const (
	padKeyLen    = 60_000 // Badger takes keys of up to 65,000 bytes
	padKeyLenMin = 1
)

// pad writes the tombstone of a key of the given length, in a transaction of its own.
func (c *committer) pad(length int) error {
	key := make([]byte, length)
	key[0] = prefixPad
	txn := c.s.db.NewTransactionAt(c.s.version.Load(), true)
	defer txn.Discard()
	if err := txn.Delete(key); err != nil {
		return err
	}
	return c.commitTxn(txn, logBytes(1, int64(length)), 0)
}

// commitTxn hands a transaction to Badger, which adds about keys bytes to the memtable's log and
// values bytes to the value log.
func (c *committer) commitTxn(txn *badger.Txn, keys, values int64) error {
	ahead := c.s.memtable.headroom()
	if c.onlyMarks {
		ahead = 0
	}
	if err := errors.Join(c.reserve(c.keyLog, &c.s.maps.keys, keys+ahead), c.reserve(c.valueLog, &c.s.maps.values, values)); err != nil {
		return err
	}
	ts := c.s.version.Add(1)
	c.s.writing.Lock()
	defer c.s.writing.Unlock()
	c.keyLog.prepare(keys)
	if values > 0 {
		c.valueLog.prepare(values)
	}
	c.s.awaitPages(c.valueLog.coming+c.keyLog.coming, func() error { return errors.Join(c.valueLog.touch(), c.keyLog.touch()) })
	err := txn.CommitAt(ts, nil)
	var keyMap, valueMap *mapping
	if err == nil { // a failure may leave a new file without a map
		keyMap, valueMap = c.s.maps.keys.Load(), c.s.maps.values.Load()
	}
	follow := func() (int, error) { return 0, errors.Join(c.keyLog.follow(keyMap), c.valueLog.follow(valueMap)) }
	if err := c.persist(follow); err != nil {
		return err
	}
	if err != nil {
		// Badger may have truncated and remapped the file, and then failed to create the next. Or its
		// own sync has failed, and it would leave the file after a second one.
		c.s.maps.values.Store(nil)
		c.valueLog.reserved, c.needKeys = 0, true
		err = errors.Join(err, c.persist(c.sync.syncValues))
	}
	return err
}

// reserve allocates the disk space for n more bytes of a log. It waits for a file descriptor.
func (c *committer) reserve(l *activeLog, newest *atomic.Pointer[mapping], n int64) error {
	if n == 0 {
		return nil
	}
	if l.file == nil {
		if err := c.persist(func() (int, error) { return 0, l.open() }); err != nil {
			return err
		}
	}
	l.mapping = newest.Load()
	return l.reserve(n)
}
