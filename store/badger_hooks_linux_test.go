package store

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// hooked is a store with one block, whose hooks a test observes.
type hooked struct {
	*Store
	t      *testing.T
	stored []*block.Op
	lines  sync.Map // the formats that Badger has logged
}

// openHooked calls before, if it is not nil, ahead of the hook of each log line.
func openHooked(t *testing.T, opt Options, before func(h *hooked, format string)) *hooked {
	h := &hooked{t: t, stored: []*block.Op{put(1, 0, 1, 1, 1024)}}
	opt.Dir, opt.MemTable, opt.tick = t.TempDir(), 512<<10, 10*time.Millisecond
	var open atomic.Bool
	opt.onLog = func(format string) {
		if h.lines.Store(format, nil); before != nil && open.Load() {
			before(h, format)
		}
	}
	h.Store = openAt(t, opt)
	open.Store(true)
	must(t, do(t, h.Store, h.stored[0]))
	return h
}

func (h *hooked) awaitLines(formats ...string) {
	h.t.Helper()
	for _, format := range formats {
		testwait.Until(h.t, "Badger to log "+format, func() bool { _, ok := h.lines.Load(format); return ok })
	}
}

func (h *hooked) awaitTrouble(want error) {
	h.t.Helper()
	testwait.Until(h.t, "the trouble: "+want.Error(), func() bool { return errors.Is(h.Trouble(), want) })
}

// TestHookBeforeRotation makes the next memtable's log unusable after the committer has checked it.
func TestHookBeforeRotation(t *testing.T) {
	t.Parallel()
	var once sync.Once
	next := func(h *hooked) string { return filepath.Join(h.opt.Dir, "00002.mem") }
	h := openHooked(t, Options{}, func(h *hooked, format string) {
		if format == lineRotating {
			once.Do(func() {
				if err := errors.Join(os.Remove(next(h)), os.Mkdir(next(h), 0o700)); err != nil {
					t.Error(err)
				}
			})
		}
	})
	padded := make(chan error)
	go func() { padded <- h.pad() }()
	h.awaitTrouble(syscall.EISDIR)
	must(t, os.Remove(next(h)))
	must(t, <-padded)
	checkGoesOn(t, h.Store, h.stored)
}

// TestHookForUndeletedLog puts a directory in the place of a memtable's log. Badger cannot delete it,
// and the compactor must try again.
func TestHookForUndeletedLog(t *testing.T) {
	t.Parallel()
	h := openHooked(t, Options{}, nil)
	log := filepath.Join(h.opt.Dir, "00001.mem")
	must(t, errors.Join(os.Remove(log), os.MkdirAll(filepath.Join(log, "content"), 0o700)))
	must(t, h.pad())
	h.awaitTrouble(syscall.ENOTEMPTY)
	must(t, os.Remove(filepath.Join(log, "content")))
	checkGoesOn(t, h.Store, h.stored)
}

// TestHooksOfCompaction requires that the guard shuts for the table of a compaction, and opens
// after the sync of that table and no other.
func TestHooksOfCompaction(t *testing.T) {
	t.Parallel()
	var shut atomic.Bool
	var synced sync.Map
	h := openHooked(t, Options{datasync: func(f *os.File) error {
		synced.Store(filepath.Base(f.Name()), nil)
		return nil
	}}, func(h *hooked, format string) {
		if format == linePartBuilt {
			shut.Store(h.compactionGuard.shut())
		}
	})
	defer closeStore(t, h.Store)
	must(t, h.pad())
	testwait.Until(t, "the compaction", func() bool { return compacted(h.Store) })
	_, ofFlush := synced.Load("000001.sst")
	_, ofCompaction := synced.Load("000002.sst")
	if !shut.Load() || ofFlush || !ofCompaction {
		t.Errorf("the guard has shut: %t; it has synced the table of the flush: %t, and of the compaction: %t", shut.Load(), ofFlush, ofCompaction)
	}
}

// TestDraftOfASmallTable requires that a table which Badger has written to memory serves reads, and is on
// the disk when the compaction ends. TestFileSystemsFillDuringAWrite shows what that is for.
func TestDraftOfASmallTable(t *testing.T) {
	t.Parallel()
	h := openHooked(t, Options{}, nil)
	defer closeStore(t, h.Store)
	h.compactor.running.Lock()
	h.inPlace = true
	must(t, h.pad())
	h.releaseVersions() // so the compaction drops the padding
	h.compactor.running.Unlock()
	testwait.Until(t, "the compaction", func() bool { return compacted(h.Store) })

	h.compactor.running.Lock()
	defer h.compactor.running.Unlock()
	table := filepath.Join(h.opt.Dir, "000002.sst")
	maps, err := os.ReadFile("/proc/self/maps")
	if must(t, err); bytes.Contains(maps, []byte(table)) {
		t.Errorf("Badger has mapped %s", table)
	}
	mustLoad(t, h.Store, h.stored[0])
	if _, err := checkTable(table); err != nil {
		t.Error(err)
	}
	if lost := lostOf(t, copyDir(t, h.opt.Dir), h.stored); lost > 0 {
		t.Error("a crash loses the block")
	}
}

// TestHooksAgainstRepeatedReports has a compaction and a read fail. Only the store may log that.
func TestHooksAgainstRepeatedReports(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer // the handler locks it
	h := openHooked(t, Options{tableWait: 200 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(&log, nil))}, nil)
	must(t, os.WriteFile(filepath.Join(h.opt.Dir, "000002.sst"), nil, filePerm))
	must(t, h.pad())
	h.awaitLines(lineCompactionFailed, lineFlattenFailed)

	values := h.maps.values.Load().data
	values[logHeaderLen+512] ^= 1
	if _, err := h.Load(1, h.stored[0].Desc); !errors.Is(err, block.ErrCorrupt) {
		t.Errorf("loading a damaged block: %v", err)
	}
	closeStore(t, h.Store)
	if text := log.String(); strings.Contains(text, "badger:") || !strings.Contains(text, "compacting") || !strings.Contains(text, "block is damaged") {
		t.Errorf("the log is:\n%s", text)
	}
}

// TestHookOfMaps requires that the store knows the maps that Badger writes to, also after a crash and
// after each has been replaced. TestDiskFillsAtAnyMoment and TestDiskFailsAtAnyMoment show their use.
func TestHookOfMaps(t *testing.T) {
	t.Parallel()
	h := openHooked(t, Options{ValueFile: 16 << 20}, nil)
	must(t, h.pad())
	testwait.Until(t, "the compaction", func() bool { return compacted(h.Store) })
	h.compactor.running.Lock()
	crashed := copyDir(t, h.opt.Dir)
	h.compactor.running.Unlock()
	closeStore(t, h.Store)

	s := openAt(t, Options{Dir: crashed, ValueFile: 16 << 20, MemTable: 512 << 10})
	defer closeStore(t, s)
	expect := func(keys, values string) {
		t.Helper()
		for want, m := range map[string]*mapping{keys: s.maps.keys.Load(), values: s.maps.values.Load(), "DISCARD": s.maps.discards.Load()} {
			if m == nil || filepath.Base(m.name) != want {
				t.Errorf("the map of %s is not known", want)
			}
		}
	}
	expect("00003.mem", "000002.vlog")
	if s.lastOldTable != 2 {
		t.Errorf("tables count as new above %d, want 2", s.lastOldTable)
	}
	must(t, do(t, s, put(1, 1, 1, 1, 17<<20)))
	must(t, s.pad())
	expect("00004.mem", "000003.vlog")
}

// TestMmapIsReplacedByOpen runs in a process of its own, in which no store has been opened.
func TestMmapIsReplacedByOpen(t *testing.T) {
	t.Parallel()
	const fresh = "STORE_TEST_FRESH_PROCESS"
	if os.Getenv(fresh) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), fresh+"=1")
		if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("--- PASS")) {
			t.Errorf("%v:\n%s", err, out)
		}
		return
	}
	expect := func(after string, want bool) {
		if got := reflect.ValueOf(unixMapper.mmap).Pointer() == reflect.ValueOf(watchedMmap).Pointer(); got != want {
			t.Errorf("unix.Mmap is replaced after %s: %t, want %t", after, got, want)
		}
	}
	expect("the import", false)
	h := openHooked(t, Options{Machine: machine.Machine{Disposable: true}}, nil)
	must(t, h.pad())
	testwait.Until(t, "the compaction", func() bool { return compacted(h.Store) })
	closeStore(t, h.Store)
	expect("a disposable store", false)
	if lostOf(t, h.opt.Dir, h.stored) > 0 {
		t.Error("the disposable store has lost its block")
	}
	expect("another store", true)
}
