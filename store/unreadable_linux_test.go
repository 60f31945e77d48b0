package store

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/store/volume"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// failReads makes the reads of the files that match a pattern fail.
func failReads(t *testing.T, dir, pattern string) (failed *atomic.Bool, mend func()) {
	failed = new(atomic.Bool)
	mend = diskread.Inject(dir, func(r diskread.Read) bool {
		matches, _ := filepath.Match(pattern, filepath.Base(r.Name))
		if matches {
			failed.Store(true)
		}
		return matches
	})
	t.Cleanup(mend)
	return failed, mend
}

func mustLoad(t *testing.T, s *Store, ops ...*block.Op) {
	t.Helper()
	for _, op := range ops {
		if got, err := s.Load(op.Queue, op.Desc); err != nil || string(got) != content(op) {
			t.Fatalf("queue %d, offset %d: %d bytes, %v", op.Queue, op.Desc.Base, len(got), err)
		}
	}
}

// Each read of a start fails in turn. The next start must find what it would have found anyway.
func TestReadErrorAtAnyStepOfTheStart(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	closed := t.TempDir()
	s := openAt(t, Options{Dir: closed})
	small, mixed, consumed, late := put(1, 0, 1, 1, 10), put(1, 1, 2, 1, 900), put(1, 3, 1, 1, 900), put(1, 4, 1, 1, 900)
	for _, op := range []*block.Op{small, mixed, consumed,
		{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{consumed.Desc}},
		{Kind: block.OpState, Queue: 1, Desc: block.Desc{Base: 7, Size: 900}, Records: make([]byte, 900)},
	} {
		must(t, do(t, s, op))
	}
	closeStore(t, s)
	s = openAt(t, Options{Dir: closed, tick: noTick})
	must(t, do(t, s, late))
	killed := copyDir(t, closed)
	closeStore(t, s)

	for _, origin := range []string{closed, killed} {
		s = openAt(t, Options{Dir: copyDir(t, origin)})
		want := s.Recovered()[1]
		closeStore(t, s)
		for step, reached := int64(1), true; reached; step++ {
			dir := copyDir(t, origin)
			var reads atomic.Int64
			mend := diskread.Inject(dir, func(diskread.Read) bool { return calledBy("store.Open") && reads.Add(1) == step })
			s, err := Open(Options{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
			mend()
			reached = reads.Load() >= step
			if err != nil && !diskread.OfDisk(err) {
				t.Fatalf("read %d fails the start with %v, which nobody repeats", step, err)
			} else if err != nil {
				s = openAt(t, Options{Dir: dir})
			}
			if got, stats := s.Recovered()[1], s.Stats(); !reflect.DeepEqual(got, want) || stats.Damaged+stats.Corrupt > 0 {
				t.Errorf("after an error of read %d, the queue differs or counts as damaged: %+v", step, stats)
			} else {
				mustLoad(t, s, small, mixed, late)
			}
			closeStore(t, s)
			must(t, os.RemoveAll(dir))
		}
	}
}

// fillValueFile writes blocks of queue 2 until Badger begins the next file of 16 MiB.
func fillValueFile(t *testing.T, s *Store, base uint64) {
	for i := range uint64(3) {
		must(t, do(t, s, put(2, base+i, 1, 1, 6<<20)))
	}
}

// A page of the value log faults for a while. Afterwards its file can be closed and collected.
func TestPassingPageFault(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), ValueFile: 16 << 20, Slack: 1 << 20, tick: 10 * time.Millisecond})
	op := put(2, 0, 1, 1, 1000)
	must(t, do(t, s, op))
	page := s.maps.values.Load().data[:pageSize]
	must(t, unix.Mprotect(page, unix.PROT_NONE))
	for attempt := range 30 {
		if _, err := s.Load(2, op.Desc); err == nil || errors.Is(err, block.ErrCorrupt) {
			t.Fatalf("attempt %d: %v, want a temporary error", attempt, err)
		}
	}
	if err := s.Scrub(t.Context()); err == nil || s.Stats().Corrupt > 0 {
		t.Errorf("the scrub returns %v, and has found %d damaged blocks", err, s.Stats().Corrupt)
	}
	testwait.Until(t, "the fault is not reported", func() bool { return errors.Is(s.Trouble(), syscall.EIO) })
	must(t, unix.Mprotect(page, unix.PROT_READ|unix.PROT_WRITE))
	mustLoad(t, s, op)
	fillValueFile(t, s, 1)
	s.DropQueue(2)
	testwait.Until(t, "the store does not recover", func() bool { return s.Stats().GCRuns > 0 && s.Trouble() == nil })
	closeStore(t, s)
}

func TestUnreadableTableIsNotCompacted(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), tick: 10 * time.Millisecond})
	op := put(1, 0, 1, 1, 10)
	must(t, do(t, s, op))
	failed, mend := failReads(t, s.opt.Dir, "0*.sst")
	must(t, s.pad())
	testwait.Until(t, "the fault is not reported", func() bool { return failed.Load() && s.Trouble() != nil })
	if s.cacheTables() == nil { // Badger's own reads meet no injected fault
		t.Error("Badger would be let at a table that cannot be read")
	}
	if err := s.Scrub(t.Context()); err == nil || s.Stats().BadTable {
		t.Errorf("the scrub returns %v, and calls for a restart: %t", err, s.Stats().BadTable)
	}
	mend()
	checkGoesOn(t, s, []*block.Op{op})
}

func TestUnreadableFileGoesOnlyAsGarbage(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), ValueFile: 16 << 20, Slack: 1 << 20, tick: 10 * time.Millisecond})
	defer closeStore(t, s)
	op := put(1, 0, 1, 1, 1000)
	must(t, do(t, s, op))
	fillValueFile(t, s, 0)
	fillValueFile(t, s, 3)
	_, mend := failReads(t, s.opt.Dir, "00000[12].vlog")
	s.DropQueue(2)
	testwait.Until(t, "the second file keeps its space", func() bool {
		info, err := os.Stat(filepath.Join(s.values, "000002.vlog"))
		return errors.Is(err, fs.ErrNotExist) || (err == nil && volume.Allocated(info) <= maxFolio)
	})
	if ok, err := s.vacate(filepath.Join(s.values, "000001.vlog")); ok || err == nil {
		t.Errorf("the file with a live block is vacated: %t, %v", ok, err)
	}
	mend()
	mustLoad(t, s, op)
}
