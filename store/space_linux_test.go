package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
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
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,nr_inodes=64", size)); err != nil {
		t.Skipf("a file system to fill cannot be mounted: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, 0)) })
	return dir
}

// TestDiskFull fills a small file system until puts are refused, frees space by deleting, and fills
// it again. Writing to a full file system through a memory map would kill the process.
func TestDiskFull(t *testing.T) {
	testwait.Lengthy(t)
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
	for round := range max(2, testwait.Rounds(3)) {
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

	// Another program takes the rest, whatever the store is doing: not even deletions can be written.
	h := newHog(t, disk)
	del := &block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{stored[0].Desc}}
	testwait.Until(t, "deletions are not refused on a disk that is full to the brim", func() bool {
		h.fill() // the janitor may free some again
		before, owner := s.trouble.Load(), newAwait()
		del.Owner = owner
		s.Submit(del)
		testwait.Until(t, "the store neither answers nor waits for room", func() bool { return len(owner.done) > 0 || s.trouble.Load() != before })
		h.release()
		return errors.Is(<-owner.done, ErrNoSpace)
	})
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

// TestMarksOnFullDisk fills the disk when the memtable is about to be replaced, which needs space.
func TestMarksOnFullDisk(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	disk := smallDisk(t, 64<<20)
	h := newHog(t, disk)
	s := openAt(t, Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20})
	next := uint64(0)
	write := func() {
		must(t, do(t, s, put(1, next, 1, 1, 200)))
		next++
	}
	fillMemtable := func() (puts int) {
		for id := s.memtable.id; s.memtable.id == id; puts++ { // the committer rests between ops
			write()
		}
		return puts
	}
	fillMemtable()
	for range fillMemtable() - 5 {
		write()
	}
	h.fill()
	const marks = 400
	for mark := range uint64(marks) {
		must(t, do(t, s, &block.Op{Kind: block.OpMark, Queue: 1, Mark: mark + 1}))
	}
	if err := do(t, s, &block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{{}}}); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a deletion, which would use up the room for marks: %v", err)
	}
	h.release()
	closeStore(t, s)
	s = openAt(t, s.opt)
	defer closeStore(t, s)
	if got := s.Recovered()[1].Mark; got != marks {
		t.Errorf("the mark is %d, want %d", got, marks)
	}
}

// hog is another program that fills a file system of smallDisk.
type hog struct {
	t    *testing.T
	mu   sync.Mutex
	file *os.File
	size int64
}

func newHog(t *testing.T, disk string) *hog {
	f, err := os.Create(filepath.Join(disk, "hog"))
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return &hog{t: t, file: f}
}

// fill takes the last page.
func (h *hog) fill() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for n := int64(16 << 20); n >= pageSize; n /= 2 {
		for unix.Fallocate(int(h.file.Fd()), 0, h.size, n) == nil {
			h.size += n
		}
	}
}

func (h *hog) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.size = 0
	must(h.t, h.file.Truncate(0))
}

// claimer is an owner that calls a function in Claim, after the committer has checked the space.
type claimer struct {
	*await
	claim func()
}

func (c claimer) Claim(*block.Op) bool { c.claim(); return true }

// moments are the writes before which a test breaks the disk.
var moments = map[string]struct {
	size   int               // of a block
	moment func(string) bool // is given the file that Badger maps, or "" before a put
}{
	"flush":           {16, mapsFile(".sst", "flushMemtable")},
	"compaction":      {16, mapsFile(".sst", "subcompact")},
	"next memtable":   {16, mapsFile(".mem", "ensureRoomForWrite")},
	"next value file": {6 << 20, mapsFile(".vlog", "writeRequests")},
	"value log grows": {3 << 20, func(name string) bool { return name == "" }},
}

func mapsFile(ext, caller string) func(string) bool {
	return func(name string) bool { return filepath.Ext(name) == ext && calledBy(caller) }
}

// writeAndFlush writes a few blocks in the background, and calls reach("") before each. It delivers
// those that were confirmed.
func writeAndFlush(s *Store, size int, reach func(string)) <-chan []*block.Op {
	written := make(chan []*block.Op)
	go func() {
		var confirmed []*block.Op
		for base := uint64(1); base <= 3; base++ {
			op, owner := put(1, base, 1, 1, size), claimer{newAwait(), func() { reach("") }}
			op.Owner = owner
			if s.Submit(op); <-owner.done == nil {
				confirmed = append(confirmed, op)
			}
			_ = s.pad() // it fails on the broken disk
		}
		written <- confirmed
	}()
	return written
}

// TestDiskFillsAtAnyMoment fills the disk right before each kind of write, after all checks of the
// free space. The store must say so, serve reads, go on when there is room, and lose nothing.
func TestDiskFillsAtAnyMoment(t *testing.T) {
	t.Parallel()
	for name, c := range moments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := smallDisk(t, 64<<20)
			h := newHog(t, disk)
			var armed, filled atomic.Bool
			reach := func(name string) {
				if c.moment(name) && armed.CompareAndSwap(true, false) {
					h.fill()
					filled.Store(true)
				}
			}
			opt := Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, MemTable: 512 << 10,
				tick: 10 * time.Millisecond, onMap: reach}
			s := openAt(t, opt)
			stored := []*block.Op{put(1, 0, 1, 1, 1024)}
			must(t, do(t, s, stored[0]))
			armed.Store(true)
			written := writeAndFlush(s, c.size, reach)
			testwait.Until(t, "the store does not notice", func() bool { return filled.Load() && errors.Is(s.Trouble(), ErrNoSpace) })
			_, err := s.Load(1, stored[0].Desc)
			must(t, err)
			h.release()
			stored = append(stored, <-written...)
			checkGoesOn(t, s, stored)
		})
	}
}

// checkGoesOn checks that s stores and compacts again and is well, and that it has the stored
// blocks after a restart. It closes s.
func checkGoesOn(t *testing.T, s *Store, stored []*block.Op) {
	t.Helper()
	stored = append(stored, put(2, 0, 1, 1, 1024))
	must(t, do(t, s, stored[len(stored)-1]))
	must(t, s.pad())
	testwait.Until(t, "the store does not go on", func() bool { return s.Trouble() == nil && compacted(s) })
	closeStore(t, s)
	if lost := lostOf(t, s.opt.Dir, stored); lost > 0 {
		t.Errorf("%d of %d blocks are lost", lost, len(stored))
	}
}

// TestNoFileCanBeCreated takes all inodes. A full XFS refuses new files in the same way.
func TestNoFileCanBeCreated(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 96<<20)
	s := openAt(t, Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, tick: 10 * time.Millisecond})
	others := filepath.Join(disk, "others")
	for name := others; os.Mkdir(name, 0o700) == nil; name = filepath.Join(name, "more") {
	}
	stored := []*block.Op{put(1, 0, 1, 1, 15<<20)}
	must(t, do(t, s, stored[0]))
	if err := s.pad(); !errors.Is(err, ErrNoSpace) {
		t.Errorf("without a next memtable: %v", err)
	}
	for base := range uint64(2) {
		if err := do(t, s, put(1, 1+base, 1, 1, 2<<20)); err == nil {
			t.Error("a block is stored without a next value file")
		}
	}
	must(t, os.RemoveAll(others))
	checkGoesOn(t, s, stored)
}

// TestCompactionWithoutItsTable keeps a compaction from creating its table, which Badger ignores.
func TestCompactionWithoutItsTable(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), tick: 10 * time.Millisecond, tableWait: 5 * time.Second})
	taken := filepath.Join(s.opt.Dir, "000002.sst")
	must(t, os.WriteFile(taken, nil, filePerm))
	stored := []*block.Op{put(1, 0, 1, 1, 16)}
	must(t, do(t, s, stored[0]))
	must(t, s.pad())
	testwait.Until(t, "the compaction", func() bool { return compacted(s) })
	checkGoesOn(t, s, stored)
}

// TestFailedPutDeletesNothing fills the disk before a block whose deletions need more than one
// transaction. The later ones would fit.
func TestFailedPutDeletesNothing(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 64<<20)
	h := newHog(t, disk)
	s := openAt(t, Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, tick: 10 * time.Millisecond})
	old := put(1, 0, 1, 1, 1024)
	must(t, do(t, s, old))
	merged, owner := put(1, 0, 2, 2, 2<<20), claimer{newAwait(), h.fill}
	merged.Kind, merged.Owner = block.OpReplace, owner
	merged.Remove = append(slices.Repeat([]block.Desc{{Base: 1}}, s.maxEntries), old.Desc)
	s.Submit(merged)
	if err := <-owner.done; !errors.Is(err, ErrNoSpace) {
		t.Errorf("got %v, want ErrNoSpace", err)
	}
	h.release()
	checkGoesOn(t, s, []*block.Op{old})
}
