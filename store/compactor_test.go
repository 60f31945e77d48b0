package store

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestTablesAreMerged has a new store make one table, and then more than Badger lets wait. None
// stays in the first level.
func TestTablesAreMerged(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), MemTable: 512 << 10})
	defer closeStore(t, s)
	base := uint64(0)
	for _, tables := range []int{1, 20} {
		for range tables {
			must(t, do(t, s, put(1, base, 1, 1, 16)))
			must(t, s.pad())
			base++
		}
		testwait.Until(t, "the last level to have all", func() bool { return compacted(s) })
	}
}

// A large tree is not rewritten for each new table, unless the janitor needs its counts.
func TestLargeTreeCollectsTables(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), Sync: SyncOS, MemTable: 512 << 10, Inline: 32 << 10, tick: noTick})
	defer closeStore(t, s)
	waiting := func() int {
		testwait.Until(t, "the memtable is not flushed", func() bool { return flushed(s.opt.Dir) })
		must(t, s.compactor.compact(s))
		return s.db.Levels()[0].NumTables
	}
	for base := range uint64(150) {
		must(t, do(t, s, put(2, base, 1, 1, 30<<10)))
	}
	must(t, s.pad())
	if n := waiting(); n != 0 {
		t.Errorf("%d tables wait after a padding", n)
	}
	for base := range uint64(20) { // they fill one memtable
		must(t, do(t, s, put(3, base, 1, 1, 30<<10)))
	}
	if waiting() == 0 {
		t.Error("a small table was merged at once")
	}
	must(t, s.pad())
	if n := waiting(); n != 0 {
		t.Errorf("%d tables wait after the second padding", n)
	}
}

// compacted reports whether all full memtables are in the last level.
func compacted(s *Store) bool {
	mems, _ := numbered(s.opt.Dir, ".mem")
	levels := s.db.Levels()
	return len(mems) == 1 && levels[0].NumTables == 0 && levels[len(levels)-1].NumTables > 0
}

// TestInputOfCompactionReturns has a power cut keep one of the tables that a compaction has
// removed. The blocks that were deleted from it must not come back.
func TestInputOfCompactionReturns(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), MemTable: 512 << 10, tick: 10 * time.Millisecond})
	defer closeStore(t, s)
	compact := func(op *block.Op) string {
		must(t, do(t, s, op))
		must(t, s.pad())
		testwait.Until(t, "the compaction", func() bool { return compacted(s) })
		s.compactor.running.Lock()
		defer s.compactor.running.Unlock()
		return copyDir(t, s.opt.Dir)
	}
	op := put(1, 0, 1, 1, 16)
	input := files(t, compact(op), "*.sst")[0]
	dir := compact(&block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{op.Desc}})
	must(t, os.Rename(input, filepath.Join(dir, filepath.Base(input))))
	after := openAfterCut(t, dir)
	defer closeStore(t, after)
	if r := after.Recovered()[1]; r != nil {
		t.Errorf("blocks %v are back", r.Blocks)
	}
}

// TestCollectionLetsCompactionRun holds up a commit, as Badger does when tables pile up. Only a
// compaction ends that, so a collection that waits for the commit must not keep it out.
func TestCollectionLetsCompactionRun(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), tick: noTick})
	defer closeStore(t, s)
	var collection sync.WaitGroup
	defer collection.Wait()
	s.writing.Lock()
	defer s.writing.Unlock()
	collection.Go(func() { _, _ = (&reclaim{s: s}).collectOne(nil) })
	waits, stacks := regexp.MustCompile(`Mutex\)\.Lock.*\n.*\n.*collectOne.*\n.*\n.*`+t.Name()), make([]byte, 8<<20)
	testwait.Until(t, "the collection to begin", func() bool { return waits.Match(stacks[:runtime.Stack(stacks, true)]) })
	if !s.compactor.running.TryLock() {
		t.Fatal("the collection keeps compactions out while it waits")
	}
	s.compactor.running.Unlock()
}

// TestFloorFollowsTables requires that the store tells at which free space it refuses puts. The
// node's disk alarm must come before that.
func TestFloorFollowsTables(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), tick: noTick})
	defer closeStore(t, s)
	if s.Floor() != s.opt.MinFree {
		t.Errorf("the floor of an empty store is %d, want %d", s.Floor(), s.opt.MinFree)
	}
	s.compactor.tables.Store(1 << 60)
	if err := do(t, s, put(1, 0, 1, 1, 16)); !errors.Is(err, ErrNoSpace) || s.Floor() <= 1<<60 {
		t.Errorf("with huge tables a put gives %v, and the floor is %d", err, s.Floor())
	}
}
