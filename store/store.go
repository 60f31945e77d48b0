package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/filelock"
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
	tables   string // stands for any table in an error
	epoch    uint64 // distinguishes the spilled blocks of this run
	in       intake
	version  atomic.Uint64 // of the last transaction
	memtable *memtable     // owned by the committer
	mark     syncMark
	// commitTime is in nanoseconds. No op is held back that comes after holdUntil, by clock.Steady.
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
	// other lock of the store is taken under it.
	reading sync.RWMutex
	janitor janitor
	pager   pager

	compactor       compactor
	compactionGuard compactionGuard
	unwatch         func() // ends watchMaps
	maps            mappings
	// copiesOnWrite says that the file system may give a page new space whenever it changes.
	copiesOnWrite bool
	inPlace       bool // see overwriteInPlace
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

	refs   references
	sparse sparseBlocks

	valueFiles valueFiles
	reported   reportedBlocks
	rereading  atomic.Bool // the janitor repeats a read of Scrub that has failed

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

	referenceBytes atomic.Int64 // see SetReferenceBytes
}

// Open opens or creates the store in opt.Dir and recovers the state of the queues.
//
// It repairs damaged files as far as possible. Losses are logged, and reported to Options.OnCorrupt
// if the block is known. A file that cannot be read fails it, and it may then be repeated.
func Open(opt Options) (*Store, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}
	if err := checkBadger(); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	opt.setDefaults()
	s := &Store{
		opt:     opt,
		values:  filepath.Join(opt.Dir, "values"),
		tables:  filepath.Join(opt.Dir, "*.sst"),
		in:      intake{wake: make(chan struct{}, 1)},
		stop:    make(chan struct{}),
		stopped: make(chan struct{}),
		done:    make(chan struct{}),
	}
	s.SetReferenceBytes(opt.ReferenceBytes)
	s.compactionGuard.path, s.compactionGuard.retry, s.compactionGuard.datasync = filepath.Join(opt.Dir, guardDirName), s.retry, opt.datasync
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
	s.copiesOnWrite = copiesOnWrite(s.opt.Dir)
	if s.lock, err = lockDir(s.opt.Dir); err != nil {
		return err
	}
	if s.inPlace, err = overwriteInPlace(s.opt.Dir, s.values); err != nil {
		s.opt.Logger.Warn("the store cannot turn off copy-on-write for its files", "error", err)
	}
	if s.unwatch, err = s.watchMaps(); err != nil {
		return errors.Join(err, filelock.Close(s.lock))
	}
	defer func() {
		if err != nil {
			s.unwatch()
		}
	}()
	clean, err := hasCleanMark(s.opt.Dir)
	damage := damage{clean: clean}
	if err == nil {
		s.db, err = s.openBadger(&damage)
	}
	if err != nil {
		return errors.Join(err, filelock.Close(s.lock))
	}
	if err := s.checkSynced(&damage); err != nil {
		return errors.Join(err, s.db.Close(), filelock.Close(s.lock))
	}
	s.version.Store(max(s.db.MaxVersion(), damage.synced))
	s.epoch = s.version.Load() + 1
	s.releaseVersions()
	s.maxEntries = int(s.db.MaxBatchCount()) - 3
	s.maxBytes = s.db.MaxBatchSize() - 192

	s.compactor.start(s)
	s.janitor.init()
	s.pager.start(s, s.janitor.stop)
	clean = clean && !damage.found && !damage.index
	c, void, err := s.start(clean, damage)
	if err != nil {
		close(s.janitor.stop)
		<-s.pager.stopped
		s.compactor.end()
		closing := errors.Join(s.mark.close(), s.db.Close())
		if closing == nil && clean { // no queue has run, so the next start need not redeliver anything
			closing = putCleanMark(s.opt.Dir)
		}
		return errors.Join(err, closing, filelock.Close(s.lock))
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
	c := &committer{s: s, gone: map[blockID]struct{}{}, settled: map[blockID]*sparseBlock{}}
	c.ledger.keys = map[keyHash]int32{}
	s.refs.reset()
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
		if err := c.replay(d); err != nil {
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
	if op.Due != 0 && clock.Steady(time.Now()) > s.holdUntil.Load() {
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
	err := errors.Join(s.mark.close(), s.compactionGuard.reset(), s.db.Close())
	s.unwatch()
	if err == nil && !s.crashed.Load() && !s.markLost.Load() {
		err = putCleanMark(s.opt.Dir)
	}
	if err = errors.Join(err, filelock.Close(s.lock)); err != nil {
		s.closeErr = fmt.Errorf("store: closing %s: %w", s.opt.Dir, err)
	}
}

// The clean mark is a file that exists from a graceful Close to the next Open.
const cleanName = "CLEAN"

var cleanText = []byte("brokerd store, closed in order\n")

func hasCleanMark(dir string) (bool, error) {
	text, err := diskread.File(filepath.Join(dir, cleanName))
	return bytes.Equal(text, cleanText), ignoreMissing(err)
}

func removeCleanMark(dir string) error {
	if err := os.Remove(filepath.Join(dir, cleanName)); err != nil {
		return ignoreMissing(err)
	}
	return durable.SyncDir(dir)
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
