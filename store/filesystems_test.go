//go:build linux && chaos

package store

import (
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// fileSystems are those that the manual names, with the sizes of their disks. ext2 cannot allocate
// ahead, and btrfs copies on write.
var fileSystems = map[string]int64{"ext4": 128 << 20, "ext2": 96 << 20, "xfs": 320 << 20, "btrfs": 320 << 20}

// fillUp writes a file until the disk has no page left, and returns its name.
func fillUp(t *testing.T, disk string) string {
	f, err := os.Create(filepath.Join(disk, "hog"))
	if err != nil {
		t.Error(err) // this is not the test's goroutine
		return ""
	}
	defer f.Close()
	size := int64(0)
	for range 2 { // a sync may free what was reserved
		for n := int64(16 << 20); n >= pageSize; n /= 2 {
			for unix.Fallocate(int(f.Fd()), 0, size, n) == nil {
				size += n
			}
		}
		for _, n := range []int64{int64(len(zeros)), pageSize} {
			for _, err := f.WriteAt(zeros[:n], size); err == nil; _, err = f.WriteAt(zeros[:n], size) {
				size += n
			}
		}
		_ = f.Sync() // it may lack room too
	}
	return f.Name()
}

// TestFileSystemsFill is TestDiskFillsAtAnyMoment on real file systems. Where the write still fits,
// the next commit must notice. A full disk must never look like a failing one.
func TestFileSystemsFill(t *testing.T) {
	all := maps.Clone(moments)
	rewrite := all["value log grows"]
	rewrite.size = 1024
	all["synced page changes"] = rewrite
	for kind, size := range fileSystems {
		disk := testdisk.NewOf(t, kind, size)
		for name, c := range all {
			t.Run(kind+"/"+name, func(t *testing.T) {
				var armed atomic.Bool
				var filling sync.Mutex // keeps others from beginning a write
				hog := make(chan string, 1)
				reach := func(name string) {
					filling.Lock()
					defer filling.Unlock()
					if c.moment(name) && armed.CompareAndSwap(true, false) {
						hog <- fillUp(t, disk.Path)
					}
				}
				s := openAt(t, Options{Dir: filepath.Join(disk.Path, name), MinFree: 32 << 20, ValueFile: 16 << 20, MemTable: 512 << 10,
					tick: 10 * time.Millisecond, onMap: reach})
				stored := []*block.Op{put(1, 0, 1, 1, 1024)}
				must(t, do(t, s, stored[0]))
				armed.Store(true)
				written := writeAndFlush(s, c.size, reach)
				testwait.Until(t, "the disk does not fill", func() bool { return len(hog) > 0 })
				s.Submit(put(3, 0, 1, 1, 16))
				testwait.Until(t, "the store does not notice", func() bool { return s.Trouble() != nil })
				if err := s.Trouble(); !errors.Is(err, ErrNoSpace) {
					t.Errorf("the trouble is %v", err)
				}
				if kind == "ext4" || kind == "xfs" { // elsewhere Badger may wait for room with its tree locked
					mustLoad(t, s, stored[0])
				}
				must(t, os.Remove(<-hog))
				awaitRoom(t, disk.Path, 34<<20)
				checkGoesOn(t, s, append(stored, <-written...))
				must(t, os.RemoveAll(s.opt.Dir))
			})
		}
	}
}

// TestFileSystemsThatCopyOnWrite leaves just enough room for a table's pages to be touched. If the store let
// Badger go on, a write-back would make it need them again, and the process would end with SIGBUS.
func TestFileSystemsThatCopyOnWrite(t *testing.T) {
	disk := testdisk.NewOf(t, "btrfs", fileSystems["btrfs"]).Path
	var armed, full atomic.Bool
	var hog atomic.Pointer[string]
	onMap := func(name string) {
		if moments["flush"].moment(name) && armed.CompareAndSwap(true, false) {
			gap := filepath.Join(disk, "gap")
			err := os.WriteFile(gap, make([]byte, 3<<20), 0o600)
			name := fillUp(t, disk)
			if err := errors.Join(err, os.Remove(gap), syncDisk(disk)); err != nil {
				t.Log(err) // it may report the writes that had no room
			}
			full.Store(true)
			hog.Store(&name)
		}
	}
	onTouch := func() {
		if full.CompareAndSwap(true, false) {
			_ = syncDisk(disk)
			must(t, os.Mkdir(filepath.Join(disk, "rest"), 0o750))
			fillUp(t, filepath.Join(disk, "rest"))
		}
	}
	s := openAt(t, Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, MemTable: 512 << 10,
		tick: 10 * time.Millisecond, onMap: onMap, onTouch: onTouch})
	armed.Store(true)
	written := writeAndFlush(s, 16, func(string) {})
	testwait.Until(t, "the table does not wait for room", func() bool { return hog.Load() != nil && errors.Is(s.Trouble(), ErrNoSpace) })
	time.Sleep(20 * roomPause) // for the store's further attempts
	full.Store(false)
	must(t, os.Remove(*hog.Load()))
	awaitRoom(t, disk, 34<<20)
	checkGoesOn(t, s, <-written)
}

// TestFileSystemsFillDuringAWrite has btrfs write a table's pages back and fill up after all checks of
// the store. That store has files from a release which let them be copied.
func TestFileSystemsFillDuringAWrite(t *testing.T) {
	disk := testdisk.NewOf(t, "btrfs", fileSystems["btrfs"]).Path
	if !mapsInPlace(t, disk) {
		t.Skip("this kernel needs new space for any write through a map")
	}
	// A flushed table has the padding, and a compacted one takes less than a page.
	for name, caller := range map[string]string{"flush": "flushMemtable", "compaction": "subcompact"} {
		t.Run(name, func(t *testing.T) { fillDuringAWrite(t, disk, caller) })
	}
}

func fillDuringAWrite(t *testing.T, disk, caller string) {
	var armed atomic.Bool
	hog := make(chan string, 1)
	opt := Options{Dir: filepath.Join(disk, caller), MinFree: 32 << 20, ValueFile: 16 << 20, MemTable: 512 << 10, tick: 10 * time.Millisecond}
	var s *Store
	var table atomic.Pointer[string]
	opt.onMap = func(name string) {
		if armed.Load() && calledBy("flushMemtable") {
			s.releaseVersions() // so the compaction drops the padding
		}
		if calledBy(caller) {
			table.Store(&name)
		}
	}
	opt.onTouch = func() {
		if calledBy(caller) && armed.CompareAndSwap(true, false) {
			if size := beginWrite(t, *table.Load()); (size < pageSize) != (caller == "subcompact") {
				t.Errorf("the table has %d bytes", size)
			}
			_ = syncDisk(disk) // it may report earlier writes that had no room
			hog <- fillUp(t, disk)
		}
	}
	earlier := openAt(t, Options{Dir: t.TempDir()})
	stored := []*block.Op{put(1, 0, 1, 1, 1024)}
	must(t, do(t, earlier, stored[0]))
	closeStore(t, earlier)
	must(t, os.CopyFS(opt.Dir, os.DirFS(earlier.opt.Dir)))

	s = openAt(t, opt)
	for _, name := range []string{s.maps.keys.Load().name, s.maps.values.Load().name, s.discardName(), filepath.Join(opt.Dir, "MANIFEST")} {
		if flags, err := exec.Command("lsattr", name).Output(); err != nil || !strings.Contains(strings.Fields(string(flags))[0], "C") {
			t.Errorf("%s is copied on write: %s, %v", name, flags, err)
		}
	}
	armed.Store(true)
	written := writeAndFlush(s, 16, func(string) {})
	name := <-hog
	time.Sleep(20 * roomPause) // for Badger's write
	must(t, os.Remove(name))
	awaitRoom(t, disk, 34<<20)
	checkGoesOn(t, s, append(stored, <-written...))
}

// beginWrite leaves a new table as Badger's first byte does, and returns its size.
func beginWrite(t *testing.T, name string) int64 {
	f, errOpen := os.OpenFile(name, os.O_WRONLY, 0)
	_, errWrite := f.Write(zeros[:1])
	size, errSeek := f.Seek(0, io.SeekEnd)
	if err := errors.Join(errOpen, errWrite, errSeek, f.Close()); err != nil {
		t.Error(err) // this is not the test's goroutine
	}
	return size
}

// mapsInPlace reports whether a full btrfs lets a file with chattr +C change through a map.
func mapsInPlace(t *testing.T, disk string) bool {
	f, err := os.Create(filepath.Join(disk, "probe"))
	must(t, err)
	defer f.Close()
	must(t, exec.Command("chattr", "+C", f.Name()).Run())
	_, err = f.Write(zeros[:pageSize])
	must(t, errors.Join(err, f.Sync()))
	data, err := unix.Mmap(int(f.Fd()), 0, int(pageSize), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	hog := fillUp(t, disk)
	fault := (&mapping{f.Name(), data}).touch(0, pageSize)
	must(t, errors.Join(unix.Munmap(data), os.Remove(hog)))
	awaitRoom(t, disk, 128<<20)
	return fault == nil
}

func syncDisk(disk string) error {
	root, err := os.Open(disk)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(root.Fd())), root.Close())
}

// awaitRoom waits for the space of a removed file, which XFS and btrfs free later.
func awaitRoom(t *testing.T, disk string, bytes int64) {
	testwait.Until(t, "the space does not return", func() bool {
		_ = syncDisk(disk) // it may report the writes that had no room
		free, _ := durable.FreeBytes(disk)
		return free >= bytes
	})
}

func TestFileSystemsGetSpaceBack(t *testing.T) {
	for kind, size := range fileSystems {
		t.Run(kind, func(t *testing.T) {
			dir := filepath.Join(testdisk.NewOf(t, kind, size).Path, "store")
			s := openAt(t, Options{Dir: dir, MinFree: 32 << 20, ValueFile: 16 << 20, Slack: 1 << 20, tick: 10 * time.Millisecond})
			fillValueFile(t, s, 0)
			s.DropQueue(2)
			testwait.Until(t, "the file stays", func() bool { return s.Stats().GCRuns > 0 })
			checkGoesOn(t, s, nil)
		})
	}
}
