package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Errors of a Store.
var (
	// ErrNoSpace fails an op that would take the file system below its floor of free bytes. Nothing
	// of it is stored.
	ErrNoSpace = errors.New("not enough free disk space")
	// ErrClosed fails ops submitted after Close.
	ErrClosed = errors.New("store is closed")
	// ErrBroken fails all ops if the store cannot repeat the writes of a failed sync.
	ErrBroken = errors.New("store is no longer writable, and the node must be restarted")
)

var errNoValue = fmt.Errorf("%w: the value cannot be read", block.ErrCorrupt)

// filePerm is the mode of files that the store writes beside Badger, before the umask.
const filePerm = 0o666

// maxKeyLen is the length of the longest key.
const maxKeyLen = 1 + 1 + 16 + descLen + 4

// Store is a node's on-disk [block.Log]. Its methods are safe for concurrent use.
type Store struct {
	opt      Options
	db       *badger.DB
	lock     *os.File
	values   string // directory of the value log
	epoch    uint64 // distinguishes the spilled blocks of this run
	in       intake
	version  atomic.Uint64 // of the last transaction
	memtable *memtable     // owned by the committer
	mark     syncMark
	// commitTime is in nanoseconds. No op is held back beyond holdUntil, by clock.Steady.
	commitTime, holdUntil atomic.Int64

	// Badger's limits for one transaction, with a margin for the anchor and the marker that it
	// adds.
	maxEntries int
	maxBytes   int64

	recovered map[uint64]*block.Recovered
	// markLost is set when the last delivered mark of a queue was refused. Close then writes no clean
	// mark, which would say that the stored one is exact.
	markLost atomic.Bool
	// crashed is set from an unclean start until Recovered is called. Close writes no clean mark
	// while it is set, because the queues have not yet learned of the crash.
	crashed atomic.Bool
	live    atomic.Int64 // bytes of stored blocks in the value log

	// files is held for reading during a scan, and for writing while a value-log file is removed or
	// pages of their memory maps are released.
	files sync.RWMutex
	// reading is held for reading while one key is looked up, and for writing during a collection. No
	// other lock is taken under it.
	reading sync.RWMutex
	janitor janitor
	pager   pager

	compactor compactor
	gate      gate
	unwatch   func() // ends watchMaps
	maps      mappings
	// lastOldTable is the highest number of a table at the start. Badger counts on from there.
	lastOldTable uint64
	keyLog       *activeLog // the committer's, for the hooks; nil until Badger is open
	busy         stopwatch  // runs while the committer works
	// mends is odd while the committer repairs a failed sync. Unsynced blocks may be unreadable then.
	mends atomic.Uint64

	// writing is held by the committer while it hands a transaction to Badger, and by a collection.
	writing sync.Mutex
	// loading is held for reading by Load, and for writing by Close: Badger must not be closed
	// under a reader.
	loading sync.RWMutex

	faults   faults
	stats    counters
	closed   atomic.Bool
	stop     chan struct{}         // ends the committer
	stopped  chan struct{}         // closed by the committer
	drained  atomic.Bool           // the committer has ended
	broken   atomic.Pointer[error] // see ErrBroken
	trouble  atomic.Pointer[trouble]
	closing  sync.Once
	done     chan struct{} // closed when Close has finished and closeErr is set
	closeErr error
}

// Open opens or creates the store in opt.Dir and recovers the state of the queues.
//
// It repairs damaged files as far as possible. Losses are logged, and reported to Options.OnCorrupt
// if the block is known.
func Open(opt Options) (*Store, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}
	opt.setDefaults()
	s := &Store{
		opt:     opt,
		values:  filepath.Join(opt.Dir, "values"),
		in:      intake{wake: make(chan struct{}, 1)},
		stop:    make(chan struct{}),
		stopped: make(chan struct{}),
		done:    make(chan struct{}),
	}
	s.gate.path, s.gate.retry, s.gate.datasync = filepath.Join(opt.Dir, gateName), s.retry, opt.datasync
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("store: opening %s: %w", opt.Dir, err)
	}
	return s, nil
}

func (s *Store) open() (err error) {
	if err := os.MkdirAll(s.values, 0o750); err != nil {
		return err
	}
	if free, err := durable.FreeBytes(s.opt.Dir); err != nil {
		return fmt.Errorf("asking for free space: %w", err)
	} else if free < s.opt.MinFree/4 {
		return fmt.Errorf("%w: %d bytes free, %d needed", ErrNoSpace, free, s.opt.MinFree/4)
	}
	if s.lock, err = lockDir(s.opt.Dir); err != nil {
		return err
	}
	if s.unwatch, err = s.watchMaps(); err != nil {
		return errors.Join(err, s.lock.Close())
	}
	defer func() {
		if err != nil {
			s.unwatch()
		}
	}()
	clean, err := takeCleanMark(s.opt.Dir)
	damage := damage{clean: clean}
	if err == nil {
		s.db, err = s.openBadger(&damage)
	}
	if err != nil {
		return errors.Join(err, s.lock.Close())
	}
	if err := s.checkSynced(&damage); err != nil {
		return errors.Join(err, s.db.Close(), s.lock.Close())
	}
	s.version.Store(max(s.db.MaxVersion(), damage.synced))
	s.epoch = s.version.Load() + 1
	s.releaseVersions()
	s.maxEntries = int(s.db.MaxBatchCount()) - 3
	s.maxBytes = s.db.MaxBatchSize() - 192

	s.compactor.start(s)
	s.janitor.init()
	s.pager.start(s, s.janitor.stop)
	c, void, err := s.start(clean && !damage.found, damage)
	if err != nil {
		close(s.janitor.stop)
		<-s.pager.stopped
		s.compactor.end()
		return errors.Join(err, s.mark.close(), s.db.Close(), s.lock.Close())
	}
	go func() {
		defer close(s.stopped)
		c.run(s.stop)
	}()
	s.janitor.start(s, void)
	return nil
}

// start creates the committer, restores blocks whose keys were lost, and recovers the queues. It
// returns the obsolete keys in void.
func (s *Store) start(clean bool, d damage) (_ *committer, void [][]byte, err error) {
	c := &committer{s: s, gone: map[blockID]struct{}{}, ledger: ledger{keys: map[uint64]int64{}}}
	if c.keyLog, err = openActiveLog(s.opt.Dir, keyLogName); err != nil {
		return nil, nil, err
	}
	if c.valueLog, err = openActiveLog(s.values, valueLogName); err != nil {
		c.keyLog.close()
		return nil, nil, err
	}
	s.memtable = &memtable{id: c.keyLog.id, size: s.opt.MemTable, tree: treeBase}
	if c.sync, err = newSyncer(s.opt.Dir, s.values, s.opt.datasync); err != nil {
		c.keyLog.close()
		c.valueLog.close()
		return nil, nil, err
	}
	s.keyLog = c.keyLog
	c.sync.mem.active, c.sync.values.active = c.keyLog, c.valueLog
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	if d.index {
		if err := c.salvage(d.after); err != nil {
			return nil, nil, err
		}
	}
	if !clean {
		if err := c.replay(); err != nil {
			return nil, nil, err
		}
	}
	c.replayed, c.needKeys = true, true
	if void, err = s.recover(c, clean); err != nil {
		return nil, nil, err
	}
	s.crashed.Store(!clean && len(s.recovered) > 0)
	_, err = c.sync.syncAll()
	return c, void, err
}

// Submit hands op to the next group commit. It never blocks. Ops take effect in the order of
// submission.
func (s *Store) Submit(op *block.Op) {
	if s.closed.Load() {
		if op.Owner != nil && op.Owner.Claim(op) {
			op.Owner.Done(op, ErrClosed)
		}
		return
	}
	if op.Due != 0 && op.Due > s.holdUntil.Load() {
		op.Due = 0
	}
	s.in.push(op)
	// Close sets drained before its last look at the intake: either it sees op there, or this sees
	// drained.
	if s.drained.Load() {
		s.refuse()
	}
}

// refuse fails the ops that were submitted after the committer ended.
func (s *Store) refuse() {
	for op := s.in.take(); op != nil; {
		next := op.Next
		if op.Owner != nil && op.Owner.Claim(op) {
			op.Owner.Done(op, ErrClosed)
		}
		op = next
	}
}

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
	mends := s.mends.Load()
	value, err := s.read(queue, d)
	var records []byte
	if err == nil {
		records, err = check(queue, d, value)
	}
	if err != nil && s.mendedSince(mends) {
		return nil, fmt.Errorf("store: queue %d, offset %d: %w", queue, d.Base, errMending)
	}
	if errors.Is(err, errFault) && s.faults.shouldRetry(blockID{queue, d.Base}) {
		s.reportTrouble(err)
		return nil, fmt.Errorf("store: queue %d, offset %d: %w", queue, d.Base, err)
	}
	if err == nil {
		s.faults.forget(blockID{queue, d.Base})
		s.stats.loads.Add(1)
		s.pager.touch(len(value))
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

// read returns a copy of the value of d, all its parts together.
//
// Badger reads from a memory map and trusts what it finds there: a damaged length makes it panic,
// and a page that the disk cannot deliver raises a fault. Both are turned into errors.
func (s *Store) read(queue uint64, d block.Desc) (value []byte, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = s.faults.errorOf(p)
		}
	}()
	key := appendBlockKey(make([]byte, 0, maxKeyLen), s.epoch, queue, d)
	parts := partsOf(d)
	value = make([]byte, 0, storedLen(d))
	for i := 0; i < parts; i++ {
		k := key
		if i > 0 {
			k = appendPartKey(nil, key, i)
		}
		if value, err = s.readKey(value, k); err != nil {
			return nil, err
		}
	}
	return value, nil
}

var errNotStored = fmt.Errorf("%w: not stored", block.ErrCorrupt)

// readKey appends the value of key to buf. A collection may move the value, and remove its file,
// between the look-up of the pointer and the use of it; then the next look-up finds the new place.
func (s *Store) readKey(buf, key []byte) ([]byte, error) {
	s.reading.RLock()
	defer s.reading.RUnlock()
	var err error
	for range 3 {
		txn := s.db.NewTransactionAt(math.MaxUint64, false)
		var item *badger.Item
		if item, err = txn.Get(key); err != nil {
			txn.Discard()
			if errors.Is(err, badger.ErrKeyNotFound) {
				return nil, errNotStored
			}
			return nil, err
		}
		n := len(buf)
		err = item.Value(func(v []byte) error {
			if len(v) == 0 {
				return errNoValue // Badger logs that it cannot read, and hands out nothing
			}
			buf = append(buf, v...)
			return nil
		})
		txn.Discard()
		if err == nil {
			return buf, nil
		}
		buf = buf[:n]
	}
	return nil, err
}

// deleted reports whether d has a tombstone, as when a deletion races with a Load. Compaction
// removes the tombstone later.
func (s *Store) deleted(queue uint64, d block.Desc) bool {
	s.reading.RLock()
	defer s.reading.RUnlock()
	txn := s.db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	it := txn.NewKeyIterator(appendBlockKey(nil, s.epoch, queue, d), badger.IteratorOptions{AllVersions: true})
	defer it.Close()
	it.Rewind()
	return it.Valid() && it.Item().IsDeletedOrExpired()
}

// corrupt logs and reports a damaged block, once.
func (s *Store) corrupt(queue, base uint64, err error) {
	if !s.faults.first(blockID{queue, base}) {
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

// Close writes, syncs and completes all submitted ops and waits for running Loads. Later ops and
// Loads fail with ErrClosed. It marks the directory as cleanly closed, unless the previous run
// crashed and Recovered was never called, or a last delivered mark was refused.
//
// Close waits for the disk space of one table. If ctx ends first, it returns that error and closing
// continues in the background. It may be called repeatedly.
func (s *Store) Close(ctx context.Context) error {
	s.closing.Do(func() { go s.close() })
	if !tasks.Await(s.done, ctx.Done()) {
		return ctx.Err()
	}
	return s.closeErr
}

func (s *Store) close() {
	defer close(s.done)
	s.janitor.end()
	<-s.pager.stopped
	s.closed.Store(true)
	close(s.stop)
	<-s.stopped
	s.compactor.end()
	s.drained.Store(true)
	s.refuse()
	s.loading.Lock()
	defer s.loading.Unlock()
	if err := s.broken.Load(); err != nil {
		// Closing Badger would make a table of the memtable, and with it deletions durable whose
		// replacements are not. The directory stays locked until the process ends.
		s.closeErr = fmt.Errorf("store: closing %s: %w", s.opt.Dir, *err)
		return
	}
	err := errors.Join(s.mark.close(), s.gate.reset(), s.db.Close())
	s.unwatch()
	if err == nil && !s.crashed.Load() && !s.markLost.Load() {
		err = putCleanMark(s.opt.Dir)
	}
	if err = errors.Join(err, s.lock.Close()); err != nil {
		s.closeErr = fmt.Errorf("store: closing %s: %w", s.opt.Dir, err)
	}
}

// The clean mark is a file that exists from a graceful Close to the next Open.
const cleanName = "CLEAN"

var cleanText = []byte("brokerd store, closed in order\n")

// takeCleanMark tells whether the mark is there, and removes it durably.
func takeCleanMark(dir string) (bool, error) {
	name := filepath.Join(dir, cleanName)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := os.Remove(name); err != nil {
		return false, err
	}
	return bytes.Equal(text, cleanText), durable.SyncDir(dir)
}

func putCleanMark(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, cleanName), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(cleanText)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
