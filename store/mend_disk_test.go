//go:build linux && chaos

package store

import (
	"maps"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// working matches the stack of a goroutine of the store or of Badger that is not waiting.
var working = regexp.MustCompile(`(?m)^goroutine \d+ \[(runn|syscall|preempted|GC).*\n(.+\n)*?.*/(store|badger/v4)[./]`)

// runsAlone reports whether the caller is the only such goroutine.
func runsAlone() bool {
	stacks := make([]byte, 1<<20)
	return len(working.FindAll(stacks[:runtime.Stack(stacks, true)], 2)) == 1
}

// TestDiskFailsAtAnyMoment has a real file system refuse writes, right before each kind of write
// through a memory map. The store must say so, go on when the disk works again, and lose nothing.
//
// The failure begins while no other goroutine is between touching a page and writing to it. That
// would end the process, which test/chaos covers. The cases are not parallel, for runsAlone.
func TestDiskFailsAtAnyMoment(t *testing.T) {
	all := maps.Clone(moments)
	for name, size := range map[string]int{"key of a small block": 16, "value of a small block": 1024} {
		c := all["value log grows"]
		c.size = size
		all[name] = c
	}
	for name, c := range all {
		t.Run(name, func(t *testing.T) {
			disk := testdisk.New(t)
			var armed, failed atomic.Bool
			var failing sync.Mutex // keeps others from beginning a write
			reach := func(name string) {
				failing.Lock()
				defer failing.Unlock()
				if c.moment(name) && armed.CompareAndSwap(true, false) {
					for !runsAlone() && t.Context().Err() == nil {
						time.Sleep(time.Millisecond) // not testwait, because this is not the test's goroutine
					}
					if err := disk.Fail(); err != nil {
						t.Error(err)
					}
					failed.Store(true)
				}
			}
			s := openAt(t, Options{Dir: filepath.Join(disk.Path, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, MemTable: 512 << 10,
				tick: 10 * time.Millisecond, onMap: reach})
			stored := []*block.Op{put(1, 0, 1, 1, 1024)}
			must(t, do(t, s, stored[0]))
			armed.Store(true)
			written := writeAndFlush(s, c.size, reach)
			testwait.Until(t, "the store does not notice", func() bool { return failed.Load() && s.Trouble() != nil })
			must(t, disk.Mend())
			checkGoesOn(t, s, append(stored, <-written...))
		})
	}
}

// TestLogsFailOneAfterTheOther has the value log begin to fail while the store waits for the
// memtable's log, which then works again first.
func TestLogsFailOneAfterTheOther(t *testing.T) {
	t.Parallel()
	disk := testdisk.New(t)
	s := openAt(t, Options{Dir: filepath.Join(disk.Path, "store"), tick: 10 * time.Millisecond})
	stored := []*block.Op{put(1, 0, 1, 1, 5000), put(1, 1, 1, 1, 5000)}
	must(t, do(t, s, stored[0]))
	keys, values := s.maps.keys.Load().name, s.maps.values.Load().name
	waitsOnlyFor := func(name string) {
		t.Helper()
		testwait.Until(t, "the store does not wait for "+name, func() bool {
			err := s.Trouble()
			return err != nil && err.Error() == errUnwritable.Error()+" of "+name
		})
	}
	must(t, disk.FailFile(keys))
	written := newAwait()
	stored[1].Owner = written
	s.Submit(stored[1])
	waitsOnlyFor(keys)
	must(t, disk.FailFile(values))
	must(t, disk.MendFile(keys))
	waitsOnlyFor(values)
	must(t, disk.Mend())
	must(t, <-written.done)
	checkGoesOn(t, s, stored)
}

// TestFlushedLogCannotBeDeleted has the disk refuse to delete the log of a memtable that is flushed.
func TestFlushedLogCannotBeDeleted(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: filepath.Join(testdisk.New(t).Path, "store"), MemTable: 512 << 10, tick: 10 * time.Millisecond})
	stored := []*block.Op{put(1, 0, 1, 1, 1024)}
	must(t, do(t, s, stored[0]))
	first := filepath.Join(s.opt.Dir, "00001.mem")
	must(t, syscall.Mount(first, first, "", syscall.MS_BIND, "")) // a mount point cannot be deleted
	must(t, s.pad())
	testwait.Until(t, "the store does not notice", func() bool { return s.Trouble() != nil })
	must(t, syscall.Unmount(first, syscall.MNT_DETACH))
	checkGoesOn(t, s, stored)
}
