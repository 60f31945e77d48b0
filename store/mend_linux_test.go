package store

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// failingDisk is a disk whose syncs can fail. Its kernel drops the unsynced pages, at the latest
// when a sync fails for the second time.
type failingDisk struct {
	failing atomic.Bool
	atOnce  bool // the first failure drops them

	mu       sync.Mutex
	ends     map[string]int64 // of the synced part of each log
	failures map[string]int
}

func newFailingDisk() *failingDisk {
	return &failingDisk{ends: map[string]int64{}, failures: map[string]int{}}
}

// sync is Options.datasync.
func (d *failingDisk) sync(f *os.File) error {
	if ext := filepath.Ext(f.Name()); ext != ".mem" && ext != ".vlog" {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return withFile(f.Name(), func(b []byte) error {
		end, _ := scanLog(b, func(logEntry) {})
		if !d.failing.Load() {
			d.ends[f.Name()] = int64(end)
			return nil
		}
		if d.failures[f.Name()]++; d.atOnce || d.failures[f.Name()] > 1 {
			from := d.ends[f.Name()]
			_, err := f.WriteAt(make([]byte, max(0, int64(end)-from)), from)
			return errors.Join(syscall.EIO, err)
		}
		return syscall.EIO
	})
}

func (d *failingDisk) hasDropped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.failures {
		if n < 2 {
			return false
		}
	}
	return len(d.failures) == 2
}

// beginMerge stores two blocks, makes the disk fail, and submits their merge.
func beginMerge(t *testing.T, d *failingDisk) (s *Store, old []*block.Op, merged *block.Op) {
	s = openAt(t, Options{Dir: t.TempDir(), tick: 10 * time.Millisecond, datasync: d.sync})
	old = []*block.Op{put(1, 0, 1, 1, 5000), put(1, 1, 1, 1, 5000)}
	for _, op := range old {
		must(t, do(t, s, op))
	}
	must(t, s.forceSync())
	d.failing.Store(true)
	merged = put(1, 0, 2, 2, 5000)
	merged.Kind, merged.Remove, merged.Owner = block.OpReplace, []block.Desc{old[0].Desc, old[1].Desc}, newAwait()
	s.Submit(merged)
	return s, old, merged
}

// TestSyncFailsForAWhile requires that an op waits for the disk, and is whole there afterwards.
func TestSyncFailsForAWhile(t *testing.T) {
	t.Parallel()
	d := newFailingDisk()
	s, _, merged := beginMerge(t, d)
	done := merged.Owner.(*await).done
	testwait.Until(t, "the store does not try again", func() bool { return d.hasDropped() || len(done) > 0 })
	if len(done) > 0 {
		t.Fatalf("the op has ended with %v", <-done)
	}
	if err := s.Trouble(); !errors.Is(err, syscall.EIO) || errors.Is(err, ErrBroken) || s.Stalled() == 0 {
		t.Errorf("the trouble is %v, for %v", err, s.Stalled())
	}
	if _, err := s.Load(1, merged.Desc); errors.Is(err, block.ErrCorrupt) {
		t.Errorf("a block that will be repaired counts as damaged: %v", err)
	}
	d.failing.Store(false)
	must(t, <-done)
	if lostOf(t, copyDir(t, s.opt.Dir), []*block.Op{merged}) > 0 {
		t.Error("the block is not on the disk")
	}
	checkGoesOn(t, s, []*block.Op{merged})
}

// TestTableIsNotSynced fails the sync of a compaction's table. The inputs must stay.
func TestTableIsNotSynced(t *testing.T) {
	t.Parallel()
	var failed atomic.Bool
	s := openAt(t, Options{Dir: t.TempDir(), tick: 10 * time.Millisecond, datasync: func(f *os.File) error {
		if filepath.Ext(f.Name()) == ".sst" && !failed.Swap(true) {
			return syscall.EIO
		}
		return nil
	}})
	stored := []*block.Op{put(1, 0, 1, 1, 16)}
	must(t, do(t, s, stored[0]))
	must(t, s.pad())
	testwait.Until(t, "the compaction", func() bool { return compacted(s) })
	if id := s.db.Tables()[0].ID; id != 3 {
		t.Errorf("table %d is in use, want 3: the flush wrote 1, and the sync of 2 has failed", id)
	}
	checkGoesOn(t, s, stored)
}

// TestUnsyncedWritesAreDropped has the kernel drop the pages before the store can copy them. The
// store must not report them as durable, and the next start must find the replaced blocks.
func TestUnsyncedWritesAreDropped(t *testing.T) {
	t.Parallel()
	d := newFailingDisk()
	d.atOnce = true
	s, old, merged := beginMerge(t, d)
	if err := <-merged.Owner.(*await).done; !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	d.failing.Store(false)
	if err := s.Close(context.Background()); !errors.Is(err, ErrBroken) {
		t.Errorf("closing: got %v, want ErrBroken", err)
	}
	if lost := lostOf(t, copyDir(t, s.opt.Dir), old); lost > 0 {
		t.Errorf("%d of the replaced blocks are lost", lost)
	}
	must(t, errors.Join(s.mark.close(), s.db.Close(), s.lock.Close())) // in place of the end of the process
	s.unwatch()
}
