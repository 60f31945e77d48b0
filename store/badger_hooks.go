package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"unsafe"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/syserr"
)

// Hooks into Badger
//
// Badger has no callbacks and no file system interface. This file has all places at which the store
// runs inside Badger nonetheless: lines of its log, its memory maps, and one function name. None of
// them is a public API, so each has a test in badger_hooks_linux_test.go, and TestLibrariesAreAudited fails
// for any other version of Badger. Add no hook for what the committer can do before or after a call.

// Formats of the log lines that run code of the store, on Badger's goroutine.
const (
	// lineRotating precedes the opening of the next memtable's log. If that fails, Badger has no
	// memtable and ends the process. The committer's own check (rotate) may be long past, because
	// Badger first waits for earlier memtables to be flushed.
	lineRotating = "Flushing memtable, mt.size=%d size of flushChan: %d\n"
	// lineNotDeleted is the only sign that the log of a flushed memtable stays. A start would replay
	// it; see compactor.leftovers.
	lineNotDeleted = "while deleting file: %s, err: %v"
	// lineTableBuilt precedes the creation of each table of a compaction, unless it has no keys.
	// linePartBuilt follows the last table of one part of a compaction. The guard needs both,
	// because levelsController.subcompact defers Done(err) while err is still nil: it drops the
	// error of CreateTable, and the keys of that table with it.
	lineTableBuilt = "[%d] LOG Compact. Added %d keys. Skipped %d keys. Iteration took: %v"
	linePartBuilt  = "Discard stats: %v"
)

// Formats of the log lines whose failure the store reports itself.
const (
	// The compactor reports a failed compaction, once for a series.
	lineCompactionFailed = "[Compactor: %d] LOG Compact FAILED with error: %+v: %+v"
	lineFlattenFailed    = "While running doCompact with %+v. Error: %v\n"
)

// badgerLog is Badger's logger. It forwards warnings and errors, and drops the other lines.
type badgerLog struct{ s *Store }

func (b badgerLog) Infof(string, ...any) {}

func (b badgerLog) Debugf(format string, args ...any) {
	switch s := b.observe(format); format {
	case lineRotating:
		s.awaitNextMemtable()
	case lineTableBuilt:
		if args[1] != uint64(0) {
			s.compactionGuard.begun()
		}
		s.touchDiscards() // the last chance before Badger writes its counts
	case linePartBuilt:
		s.compactionGuard.verify(s.opt.tableWait)
	}
}

func (b badgerLog) Warningf(format string, args ...any) {
	if s := b.observe(format); format != lineCompactionFailed && format != lineFlattenFailed {
		s.opt.Logger.Warn("badger: " + trimLine(format, args))
	}
}

func (b badgerLog) Errorf(format string, args ...any) {
	s, line := b.observe(format), trimLine(format, args)
	if format == lineNotDeleted {
		s.compactor.leftovers.Store(fmt.Sprint(args[0]), nil)
	}
	s.opt.Logger.Error("badger: " + line)
	err := errors.New(line)
	// Badger keeps only the text of a cause.
	for _, full := range syserr.Numbers(syscall.ENOSPC, syscall.EDQUOT) {
		if strings.Contains(line, full.Error()) {
			err = fmt.Errorf("%w: %w", ErrNoSpace, err)
			break
		}
	}
	s.reportTrouble(err)
}

// observe passes a line to Options.onLog, and returns the store.
func (b badgerLog) observe(format string) *Store {
	if b.s.opt.onLog != nil {
		b.s.opt.onLog(format)
	}
	return b.s
}

// trimLine formats a line of Badger's without its line break.
func trimLine(format string, args []any) string {
	return strings.TrimSpace(fmt.Sprintf(format, args...))
}

// Badger creates a table or a value-log file exclusively, maps it and writes to it, with no log line
// in between. A page that the disk cannot provide then ends the process with SIGBUS. The one place
// at which the store can allocate the file is the variable through which unix.Mmap makes its system
// call. unixMapper mirrors the start of that variable's type. It is used on Linux only.
//
//go:linkname unixMapper golang.org/x/sys/unix.mapper
var unixMapper *struct {
	_    sync.Mutex
	_    map[*byte][]byte
	mmap mmapFunc
}

type mmapFunc = func(addr, length uintptr, prot, flags, fd int, offset int64) (uintptr, error)

var (
	mmapReplaced sync.Once
	systemMmap   mmapFunc // set under mmapReplaced
	// mappers has the stores that watch their maps, by the resolved paths of their directories.
	mappers sync.Map
)

// watchMaps has beforeMap and afterMap called for the store's files, until the result is called. The
// first call replaces the system call of unix.Mmap for the rest of the process. A store with
// disposable data goes without, so that brokertest leaves the process of a user's test unchanged.
func (s *Store) watchMaps() (stop func(), err error) {
	if runtime.GOOS != "linux" || s.opt.Machine.Disposable {
		return func() {}, nil
	}
	dirs := []string{s.opt.Dir, s.values}
	for i := range dirs {
		if dirs[i], err = filepath.Abs(dirs[i]); err == nil {
			dirs[i], err = filepath.EvalSymlinks(dirs[i])
		}
		if err != nil {
			return nil, err
		}
	}
	mmapReplaced.Do(replaceMmap)
	for _, dir := range dirs {
		mappers.Store(dir, s)
	}
	return func() {
		for _, dir := range dirs {
			mappers.CompareAndDelete(dir, s)
		}
	}, nil
}

// replaceMmap installs watchedMmap. unix.Mmap reads the variable without a lock, perhaps at this
// moment. That race is harmless: the value is one word, and both functions treat the files of others
// alike.
//
//go:norace
func replaceMmap() {
	systemMmap = unixMapper.mmap
	unixMapper.mmap = watchedMmap
}

func watchedMmap(addr, length uintptr, prot, flags, fd int, offset int64) (uintptr, error) {
	mmapReplaced.Do(func() {}) // orders the read of systemMmap after its write
	s, name := storeOf(fd, prot)
	if s == nil {
		return systemMmap(addr, length, prot, flags, fd, offset)
	}
	s.beforeMap(name, int64(length))
	draft := s.draftFor(name, int64(length))
	if draft != nil {
		fd = int(draft.Fd())
	}
	addr, err := systemMmap(addr, length, prot, flags, fd, offset)
	if err != nil {
		draft.Close() // it may be nil
		return 0, err
	}
	s.afterMap(&mapping{name, unsafe.Slice(*(**byte)(unsafe.Pointer(&addr)), length)}, draft)
	return addr, nil
}

// storeOf returns the store and the path of a file that is mapped for writing, or nil for any other
// mapping.
func storeOf(fd, prot int) (*Store, string) {
	const protWrite = 2
	if fd < 0 || prot&protWrite == 0 {
		return nil, ""
	}
	name, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
	if s, ok := mappers.Load(filepath.Dir(name)); ok && err == nil {
		return s.(*Store), name
	}
	return nil, ""
}

// beforeMap returns when Badger can write to a file of which it is about to map length bytes. It
// runs on Badger's goroutine.
func (s *Store) beforeMap(name string, length int64) {
	s.compactionGuard.armed.Store(true)
	if s.opt.onMap != nil {
		s.opt.onMap(name)
	}
	switch ext := filepath.Ext(name); {
	case ext == ".vlog" && length != 2*s.opt.ValueFile:
		return // it is complete, and may have holes on purpose
	case ext == ".vlog" || ext == ".mem":
		length = min(length, maxFolio)
	}
	s.retry(func() error { return allocateFile(name, length) })
	if strings.HasSuffix(name, ".sst") {
		s.retry(func() error { return allocateAhead(filepath.Join(s.opt.Dir, badger.ManifestFilename), manifestAhead) })
		// Badger deletes a flushed memtable's log without making the table's name durable.
		s.retry(func() error { return durable.SyncDir(s.opt.Dir) })
	}
}

// draftFor returns a file in memory that Badger is to map in place of a table, or nil. btrfs takes the
// allocated space from a table of less than a page if it writes that back before Badger has filled it. A
// compaction can do without the file until its end, when the guard writes it.
func (s *Store) draftFor(name string, length int64) (draft *os.File) {
	if s.inPlace && length < pageSize && filepath.Ext(name) == ".sst" && calledBy(compactionFunc) {
		draft, _ = fileInMemory(length) // only a full disk needs it
	}
	return draft
}

// afterMap notes a new map, and returns when Badger's first writes to it cannot fault (mend.go).
// Badger maps a log either in Open, or while the committer waits for its transaction.
func (s *Store) afterMap(m *mapping, draft *os.File) {
	touch := func(n int64) { s.awaitPages(n, func() error { return m.touch(0, n) }) }
	switch ext, length := filepath.Ext(m.name), int64(len(m.data)); {
	case ext == ".sst" && fileID(m.name) > s.lastOldTable:
		s.awaitTable(m)
		if s.opt.onTouch != nil {
			s.opt.onTouch()
		}
		if calledBy(compactionFunc) {
			s.compactionGuard.mapped(m.name, draft)
		}
	case ext == ".mem":
		if s.maps.keys.Store(m); s.keyLog != nil {
			touch(logHeaderLen + logBytes(1, padKeyLen) + maxEntryHeader) // see rotate
		}
	case ext == ".vlog" && length == 2*s.opt.ValueFile:
		s.maps.values.Store(m) // a crash leaves a file of this length too, but Open maps a new one last
		// The keys are touched again, because the change of file may have waited for the disk.
		s.awaitPages(0, func() error { return errors.Join(m.touch(0, logHeaderLen+maxEntryHeader), s.keyLog.touch()) })
	case filepath.Base(m.name) == filepath.Base(s.discardName()):
		s.maps.discards.Store(m)
	}
}

// compactionFunc is on the stack of a goroutine that creates a table for a compaction. A flush may
// create one at the same time, with the same kind of name, and the guard must not count that.
const compactionFunc = ".(*levelsController).subcompact"

// calledBy reports whether the name of a function on this goroutine's stack contains part.
func calledBy(part string) bool {
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for {
		frame, more := frames.Next()
		if found := strings.Contains(frame.Function, part); found || !more {
			return found
		}
	}
}
