package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// smallDisk mounts a file system of the given size.
func smallDisk(t *testing.T, size int64) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("a file system to fill cannot be mounted: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, 0)) })
	return dir
}

// openIdle opens a store that does no more work in the background.
func openIdle(t *testing.T, opt Options) *Store {
	t.Helper()
	opt.tick = time.Hour
	s, idle := openAt(t, opt), make(chan struct{})
	s.janitor.add(func() error { close(idle); return nil })
	<-idle
	return s
}

// TestDiskFull fills a small file system until puts are refused, frees space by deleting, and fills
// it again. Writing to a full file system through a memory map would kill the process.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 160<<20)
	opt := Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, Slack: 1 << 20, tick: 50 * time.Millisecond}
	s := openAt(t, opt)
	stored := map[uint64]*block.Op{}
	next := uint64(0)
	fill := func() {
		t.Helper()
		for {
			op := put(1, next, 1, 1, 31<<10)
			err := do(t, s, op)
			if err == nil {
				stored[next] = op
				next++
				continue
			}
			if !errors.Is(err, ErrNoSpace) {
				t.Fatal(err)
			}
			break
		}
		if free := s.FreeBytes(); free > opt.MinFree+8<<20 || free < opt.MinFree/2 {
			t.Errorf("puts are refused with %s free, the floor is %s", mb(free), mb(opt.MinFree))
		}
		for base, op := range stored {
			got, err := s.Load(1, op.Desc)
			must(t, err)
			if string(got) != content(op) {
				t.Fatalf("offset %d: loaded bytes differ", base)
			}
		}
	}
	rounds := 3
	if testing.Short() {
		rounds = 2
	}
	for round := range rounds {
		fill()
		if round == 1 {
			closeStore(t, s)
			s = openAt(t, opt)
			if n := len(s.Recovered()[1].Blocks); n != len(stored) {
				t.Fatalf("%d blocks recovered on a full disk, want %d", n, len(stored))
			}
		}
		if len(stored) < 1000 {
			t.Errorf("round %d: full with %d blocks of 31 KiB", round, len(stored))
		}
		del := &block.Op{Kind: block.OpDelete, Queue: 1}
		for base, op := range stored {
			if base%8 != 0 { // leaves something live in every file
				del.Remove = append(del.Remove, op.Desc)
				delete(stored, base)
			}
		}
		must(t, do(t, s, del))
		testwait.Until(t, "deleting blocks has not freed the disk", func() bool { return s.FreeBytes() > 80<<20 })
	}

	// Another program takes the rest: not even deletions can be written. The store must be idle,
	// because nothing can protect a flush or compaction that has already begun.
	closeStore(t, s)
	s = openIdle(t, opt)
	hog, err := os.Create(filepath.Join(disk, "hog"))
	must(t, err)
	must(t, unix.Fallocate(int(hog.Fd()), 0, 0, s.FreeBytes()-opt.MinFree/4+1<<20))
	del := &block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{stored[0].Desc}}
	testwait.Until(t, "deletions are not refused on a disk that is full to the brim", func() bool {
		return errors.Is(do(t, s, del), ErrNoSpace)
	})
	must(t, errors.Join(hog.Close(), os.Remove(hog.Name())))
	must(t, do(t, s, del))
	delete(stored, 0)
	closeStore(t, s)
	s = openAt(t, opt)
	defer closeStore(t, s)
	if n := len(s.Recovered()[1].Blocks); n != len(stored) {
		t.Fatalf("%d blocks recovered, want %d", n, len(stored))
	}
	for base, op := range stored {
		got, err := s.Load(1, op.Desc)
		must(t, err)
		if string(got) != content(op) {
			t.Fatalf("offset %d: loaded bytes differ", base)
		}
	}
}

// TestDropOnFullDisk deletes a queue while the disk is full to the brim: its space comes back once
// there is some room again, and until then the store says what is wrong.
func TestDropOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 160<<20)
	opt := Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, Slack: 1 << 20, tick: 20 * time.Millisecond}
	s := openAt(t, opt)
	defer closeStore(t, s)
	for i := range uint64(600) {
		must(t, do(t, s, put(1, i, 1, 1, 31<<10)))
	}
	live := s.Stats().Live
	hog, err := os.Create(filepath.Join(disk, "hog"))
	must(t, err)
	must(t, unix.Fallocate(int(hog.Fd()), 0, 0, s.FreeBytes()-opt.MinFree/4+(1<<20)))
	s.DropQueue(1)
	testwait.Until(t, "nobody is told of the trouble", func() bool { return errors.Is(s.Trouble(), ErrNoSpace) })
	if now := s.Stats().Live; now != live {
		t.Errorf("%s live of %s: the disk was not full", mb(now), mb(live))
	}
	must(t, errors.Join(hog.Close(), os.Remove(hog.Name())))
	testwait.Until(t, "the messages of the deleted queue stay on disk", func() bool { return s.Stats().Live == 0 })
	testwait.Until(t, "the trouble is not over", func() bool { return s.Trouble() == nil })
}

func TestNoCompactionOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 160<<20)
	opt := Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, tick: time.Hour}
	s := openAt(t, opt)
	must(t, do(t, s, put(1, 0, 1, 1, 100)))
	closeStore(t, s) // writes a table
	s = openIdle(t, opt)
	defer closeStore(t, s)
	if !s.hasRoomToCompact() {
		t.Error("no room to compact on an empty disk")
	}
	hog, err := os.Create(filepath.Join(disk, "hog"))
	must(t, err)
	must(t, unix.Fallocate(int(hog.Fd()), 0, 0, s.FreeBytes()))
	if s.hasRoomToCompact() {
		t.Error("room to compact on a full disk")
	}
	must(t, errors.Join(hog.Close(), os.Remove(hog.Name())))
}
