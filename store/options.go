package store

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/dgraph-io/badger/v4"
	badgeroptions "github.com/dgraph-io/badger/v4/options"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/machine"
)

// SyncMode says when a commit is made durable.
type SyncMode string

const (
	// SyncAlways syncs before Done: a confirmed message survives a power cut.
	SyncAlways SyncMode = "always"
	// SyncInterval syncs every Options.Interval; a power cut loses what was confirmed since, and
	// nothing older. A killed process loses nothing.
	SyncInterval SyncMode = "interval"
	// SyncOS leaves write-back to the operating system. A power cut normally loses the last half
	// minute, and nothing older. A killed process loses nothing.
	SyncOS SyncMode = "os"
)

// Options configure a Store. The zero value of each field but Dir means its default.
type Options struct {
	// Dir is the store's directory; it is created if it does not exist.
	Dir string
	// Sync is SyncAlways by default.
	Sync SyncMode
	// Interval is the time between syncs with SyncInterval: 1 ms to 1 min, default 1 s.
	Interval time.Duration
	// MinFree is the number of bytes that must be free in Dir's file system; a commit that would
	// leave less fails its puts with ErrNoSpace: at least ValueFile, default 64 MiB.
	// Half of it is for moving live blocks out of files that are mostly garbage, the rest for
	// Badger to flush a memtable and compact; larger tables raise the floor. Deletions go on below
	// the floor, down to a quarter of it, and delivered marks after that.
	MinFree int64
	// LazyInterval is how long lazy ops wait for another commit: default 100 ms, at most 10 s.
	LazyInterval time.Duration
	// MaxCommit is the number of bytes after which a group commit is closed: 64 KiB to 64 MiB,
	// default 8 MiB. A single larger op has a commit of its own.
	MaxCommit int
	// MemTable is the size of Badger's memtable in bytes: 512 KiB to 64 MiB, default 2 MiB. Garbage
	// in the value log is found when a memtable that holds deletions is compacted, so a smaller one
	// bounds the disk tighter.
	MemTable int64
	// ValueFile is the size of a value-log file in bytes: 16 MiB to 1 GiB, default 32 MiB. It is
	// the unit of reclaim.
	ValueFile int64
	// Inline is the smallest value, in bytes, that goes to the value log instead of the tree: 64
	// bytes to 64 KiB, default 256 bytes.
	Inline int
	// Slack is the number of garbage bytes in the value log that is left alone while the store is
	// busy: default 192 MiB.
	Slack int64
	// Redo, if set, reports whether the store may write redo records, which release 0.5 would not replay.
	// It must not block.
	Redo func() bool
	// Machine may delay writes, and may declare the data disposable.
	Machine machine.Machine
	// Logger is slog.Default() by default.
	Logger *slog.Logger
	// OnCorrupt, if set, is called with the queue ID and first offset of each damaged block, which
	// is also logged. It runs on the goroutine that found the damage and must not block.
	OnCorrupt func(queue, base uint64, err error)
	// Replicated, if set, reports whether the owner of a queue can fetch its blocks from other
	// nodes. Damage to those is counted apart, and Scrub skips them.
	Replicated func(queue uint64) bool
	// Lean, if set, reports whether the store may write lean values, which release 0.5 cannot read. It
	// must not block.
	Lean func() bool
	// ReferenceBytes is the memory for knowing which blocks share which bodies: default 64 MiB. Beyond
	// it, new blocks get their own copies.
	ReferenceBytes int64

	// tick is the period of the janitor and the compactor, 1 s; tests shorten it.
	tick time.Duration
	// keysLag is how long commits may sync the value log alone, 100 ms; tests make it longer.
	keysLag time.Duration
	// tableWait is how long a compaction waits for a table that may never be created.
	tableWait time.Duration
	// datasync syncs a file; tests replace it to record what is durable.
	datasync func(*os.File) error
	// onMap is called with the path of each file that Badger is about to map; only tests set it.
	onMap func(name string)
	// onTouch is called when the pages of a new table are writable, before Badger fills them; likewise.
	onTouch func()
	// onLog is called with the format of each of Badger's log lines, before its hook; likewise.
	onLog func(format string)
}

// Disk is a machine.Simulator that takes over the store's syncs, to know what a power cut may undo.
type Disk interface {
	SyncData(*os.File) error
}

// partLen is the length of the parts that a longer value is split into. Badger refuses a value
// longer than a value-log file.
const partLen = 8 << 20

func (o *Options) setDefaults() {
	o.Sync = cmp.Or(o.Sync, SyncAlways)
	o.Interval = cmp.Or(o.Interval, time.Second)
	o.MinFree = cmp.Or(o.MinFree, 64<<20)
	o.LazyInterval = cmp.Or(o.LazyInterval, 100*time.Millisecond)
	o.MaxCommit = cmp.Or(o.MaxCommit, 8<<20)
	o.MemTable = cmp.Or(o.MemTable, 2<<20)
	o.ValueFile = cmp.Or(o.ValueFile, 32<<20)
	o.Inline = cmp.Or(o.Inline, 256)
	o.tableWait = cmp.Or(o.tableWait, 20*time.Second)
	o.Slack = cmp.Or(o.Slack, 192<<20)
	o.ReferenceBytes = cmp.Or(o.ReferenceBytes, 64<<20)
	if o.Replicated == nil {
		o.Replicated = func(uint64) bool { return false }
	}
	if o.Lean == nil {
		o.Lean = func() bool { return false }
	}
	o.keysLag = cmp.Or(o.keysLag, 100*time.Millisecond)
	o.tick = cmp.Or(o.tick, time.Second)
	if disk, ok := o.Machine.Simulator.(Disk); ok {
		o.datasync = disk.SyncData
	}
	if o.datasync == nil {
		o.datasync = durable.SyncData
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
}

// Validate reports every field that is out of its bounds. Zero fields are valid, except Dir.
func (o Options) Validate() error {
	o.setDefaults()
	var errs []error
	bound := func(name string, v, lo, hi int64) {
		if v < lo || v > hi {
			errs = append(errs, fmt.Errorf("store: %s %d is not in [%d, %d]", name, v, lo, hi))
		}
	}
	if o.Dir == "" {
		errs = append(errs, errors.New("store: no directory given"))
	}
	switch o.Sync {
	case SyncAlways, SyncInterval, SyncOS:
	default:
		errs = append(errs, fmt.Errorf("store: unknown sync mode %q (always, interval, os)", o.Sync))
	}
	bound("interval", int64(o.Interval), int64(time.Millisecond), int64(time.Minute))
	bound("min free", o.MinFree, o.ValueFile, 1<<50)
	bound("lazy interval", int64(o.LazyInterval), int64(time.Millisecond), int64(10*time.Second))
	bound("max commit", int64(o.MaxCommit), 64<<10, 64<<20)
	bound("memtable", o.MemTable, 512<<10, 64<<20)
	bound("value file", o.ValueFile, 16<<20, 1<<30)
	bound("inline", int64(o.Inline), 64, 64<<10)
	bound("slack", o.Slack, 1<<20, 1<<50)
	return errors.Join(errs...)
}

// badgerOptions returns the options of the database.
func (s *Store) badgerOptions() badger.Options {
	o := &s.opt
	b := badger.DefaultOptions(s.compactionGuard.dir())
	b.ValueDir = s.values
	b.Logger = badgerLog{s}
	b.BypassLockGuard = true // see lockDir
	b.SyncWrites = false     // see syncer
	b.DetectConflicts = false
	b.MetricsEnabled = false
	b.NumVersionsToKeep = 1
	b.Compression = badgeroptions.None
	b.ChecksumVerificationMode = badgeroptions.NoVerification // see checkTable
	// Without it Badger keeps the lock of a value log in which it finds a wrong length: the store
	// could not drop that file, or be closed.
	b.VerifyValueChecksum = true
	b.BlockCacheSize = 0 // only for compressed blocks
	b.IndexCacheSize = 0 // 0: indexes stay in memory; they are some kilobytes
	b.MemTableSize = o.MemTable
	b.NumMemtables = 2
	b.NumCompactors = 0      // see compactor
	b.NumLevelZeroTables = 0 // with 1, Flatten would leave a table alone that is the only one of the tree
	b.NumLevelZeroTablesStall = maxNewTables + 8
	b.BaseTableSize = 4 << 20
	// With keys alone in the tree it never gets near this size, so that the last level is always
	// the base level: a compaction meets all versions of a key at once and drops the deleted ones
	// together with their tombstones.
	b.BaseLevelSize = 1 << 30
	b.ValueThreshold = int64(o.Inline)
	b.ValueLogFileSize = o.ValueFile
	b.ExternalMagicVersion = formatVersion
	return b
}

// formatVersion is the version of the keys and values; Badger refuses to open a directory of
// another one.
const formatVersion = 1
