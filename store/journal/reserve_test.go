package journal_test

import (
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestReserve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		disk := disktest.New()
		disk.FailCreate = func() error {
			if full.Load() {
				return syscall.ENOSPC
			}
			return nil
		}
		j, err := journal.Open(journal.Options{Disk: disk, FileSize: 32 << 10, Logger: slog.New(slog.DiscardHandler)})
		testmust.Succeed(t, err)
		defer j.Close()
		defer time.AfterFunc(time.Minute, j.StopWaiting).Stop()
		j.KeepReserve()
		began := time.Now()
		for index := range uint64(6) { // three fit into a file
			testmust.Succeed(t, j.Log(1).StoreLog(&raft.Log{Index: 1 + index, Data: make([]byte, 10<<10)}))
			synctest.Wait()
			full.Store(true)
		}
		if waited := time.Since(began); waited < time.Second || j.Trouble() != nil {
			t.Errorf("the reserve was used after %v, and the journal reports %v", waited, j.Trouble())
		}
	})
}

// slowRemover takes a second to remove a file.
type slowRemover struct{ journal.Disk }

func (d slowRemover) Remove(name string) error {
	time.Sleep(time.Second) // in the bubble's time
	return d.Disk.Remove(name)
}

func TestCommitsDoNotWaitForRemovals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := slowRemover{disktest.New()}
		j := open(t, d)
		defer j.Close()
		l, began := j.Log(1), time.Now()
		fill(t, l, 1, 1000)
		l.Keep(1000)
		must(t, l.DeleteRange(1, 999))
		fill(t, l, 1001, 100) // begins a file, which frees about twenty
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the commits took %v", waited)
		}
		time.Sleep(3 * time.Second) // until the journal is quiet, in the bubble's time
		j.Shrink()
		if left, _ := d.List(); len(left) > 6 {
			t.Errorf("Shrink has left %v", left)
		}
	})
}

func TestReserveCoversWhatLogsOwe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := disktest.New()
		var full atomic.Bool
		d.FailCreate = func() error {
			if full.Load() {
				return syscall.ENOSPC
			}
			return nil
		}
		j := openWithReserve(t, growing(d, 4<<10, 256<<10))
		defer time.AfterFunc(time.Minute, j.StopWaiting).Stop()
		l := j.Log(1)
		fill(t, l, 1, 1)
		l.Reserve(60 << 10)
		j.Log(2).Reserve(60 << 10)
		if sizes, sum := fileSizes(d); sum > 140<<10 {
			t.Errorf("the files are %v, want one reserve of 128 KiB", sizes)
		}
		full.Store(true)
		for next := uint64(2); l.Bytes() < 120<<10; next++ {
			fill(t, l, next, 1)
		}
	})
}

// narrowDisk has room only for files of up to some size.
type narrowDisk struct {
	journal.Disk
	most atomic.Int64
}

func (d *narrowDisk) Create(name string, head []byte, size int64) (journal.File, error) {
	if size > d.most.Load() {
		return nil, syscall.ENOSPC
	}
	return d.Disk.Create(name, head, size)
}

func TestSmallFilesPrecedeTheReserve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &narrowDisk{Disk: disktest.New()}
		d.most.Store(32 << 10)
		j := openWithReserve(t, growing(d, 4<<10, 32<<10))
		defer time.AfterFunc(time.Minute, j.StopWaiting).Stop()
		l, began := j.Log(1), time.Now()
		for next := uint64(1); l.Bytes() < 400<<10; next++ {
			fill(t, l, next, 1)
			synctest.Wait()
			if l.Bytes() > 200<<10 {
				d.most.Store(4 << 10)
			}
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the writes have waited for %v", waited)
		}
	})
}
