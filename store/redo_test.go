package store

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// openWithRedo opens a store that is past its first commit, which syncs both logs.
func openWithRedo(t *testing.T, allowed bool) (*Store, *platter) {
	p := &platter{ends: map[string]int64{}}
	s := openAt(t, Options{Dir: t.TempDir(), ValueFile: 16 << 20, tick: noTick, keysLag: 1, LazyInterval: 10 * time.Second,
		datasync: p.sync, Redo: func() bool { return allowed }})
	t.Cleanup(func() { closeStore(t, s) })
	must(t, do(t, s, put(1, 0, 1, 1, 1024)))
	return s, p
}

// succession returns the op that stores block base of queue 1, and deletes old atomically.
func succession(base uint64, size int, old block.Desc) *block.Op {
	op := put(1, base, 1, 1, size)
	op.With = []*block.Op{{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{old}}, {Kind: block.OpMark, Queue: 1, Mark: base}}
	return op
}

func TestMixedCommitSyncsOneFile(t *testing.T) {
	t.Parallel()
	for allowed, want := range map[bool]int32{true: 3, false: 5} {
		s, p := openWithRedo(t, allowed)
		var syncs atomic.Int32
		p.after = func(string) { syncs.Add(1) }
		s.Submit(&block.Op{Kind: block.OpGone, Queue: 1, Gone: []uint64{1}, Lazy: true})
		first := put(1, 1, 1, 1, 1024)
		must(t, do(t, s, first))
		must(t, do(t, s, succession(2, 1024, first.Desc)))
		must(t, do(t, s, put(1, 3, 1, 1, 16)))
		if got := syncs.Load(); got != want {
			t.Errorf("with redo records %t: %d syncs, want %d", allowed, got, want)
		}
	}
}

// stateAfterCut describes what a power cut has left of queue 1.
func stateAfterCut(t *testing.T, dir string) string {
	s := openAfterCut(t, dir)
	defer closeStore(t, s)
	r := s.Recovered()[1]
	var bases []uint64
	for _, d := range r.Blocks {
		_, err := s.Load(1, d)
		must(t, err)
		bases = append(bases, d.Base)
	}
	if s.stats.damaged.Load() > 0 {
		t.Error("a power cut is reported as damage")
	}
	return fmt.Sprint(bases, r.Mark)
}

// A power cut during an op leaves the state before or after it, and a later one the state after it.
func TestPowerCutWithRedo(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	s, p := openWithRedo(t, true)
	descs, bases, mark := []block.Desc{put(1, 0, 1, 1, 1024).Desc}, []uint64{0}, uint64(0)
	for i, size := range []int{1024, 20 << 10, 300, 5000, 16, 1024, 20 << 10, 1024, 300} {
		base, before := uint64(i+1), fmt.Sprint(bases, mark)
		op := put(1, base, 1, 1, size)
		if i%3 != 2 {
			op = succession(base, size, descs[len(descs)-1])
			descs, bases, mark = descs[:len(descs)-1], bases[:len(bases)-1], base
		}
		descs, bases = append(descs, op.Desc), append(bases, base)
		if i == 6 {
			must(t, s.pad())
		}
		p.watch(t, s.opt.Dir)
		must(t, do(t, s, op))
		p.rest(t, s.opt.Dir)
		for k, dir := range p.copies {
			got, after := stateAfterCut(t, dir), fmt.Sprint(bases, mark)
			if got != after && (got != before || k == len(p.copies)-1) {
				t.Fatalf("op %d, power cut %d of %d: %s, want %s", base, k+1, len(p.copies), got, after)
			}
		}
	}
}

// cutWithHole returns a power cut after some successions, which has lost a page of the first.
func cutWithHole(t *testing.T, successions uint64) string {
	s, p := openWithRedo(t, true)
	for base := range successions {
		must(t, do(t, s, succession(base+1, 20<<10, put(1, 0, 1, 1, 1024).Desc)))
	}
	dir := p.cut(t, s.opt.Dir)
	f, err := os.OpenFile(filepath.Join(dir, "values", "000001.vlog"), os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt(zeros[:4096], 8192)
	must(t, err)
	return dir
}

func TestRedoNeedsItsValues(t *testing.T) {
	t.Parallel()
	if got := stateAfterCut(t, cutWithHole(t, 1)); got != "[0] 0" {
		t.Errorf("a torn write has left %s", got)
	}
	s := openAfterCut(t, cutWithHole(t, 2))
	defer closeStore(t, s)
	if r := s.Recovered()[1]; len(r.Blocks) != 1 || r.Blocks[0].Base != 2 || s.stats.damaged.Load() == 0 {
		t.Errorf("damage has left %v, and %d reports", r.Blocks, s.stats.damaged.Load())
	}
}

func TestRedoKeepsTheLastChange(t *testing.T) {
	t.Parallel()
	s, p := openWithRedo(t, true)
	for _, op := range []*block.Op{
		put(1, 1, 1, 1, 1024),
		succession(2, 1024, put(1, 1, 1, 1, 1024).Desc),
		succession(3, 1024, put(1, 0, 1, 1, 1024).Desc),
		put(1, 0, 1, 1, 1024),
	} {
		must(t, do(t, s, op))
	}
	dir := p.cut(t, s.opt.Dir)
	p.watch(t, dir) // the replay is interrupted too
	again := openAt(t, Options{Dir: dir, tick: noTick, datasync: p.sync})
	p.rest(t, dir)
	closeStore(t, again)
	for i, dir := range p.copies {
		if got := stateAfterCut(t, dir); got != "[0 2 3] 3" {
			t.Errorf("power cut %d: %s", i, got)
		}
	}
}

func TestLongListOfChangesSyncsTheKeys(t *testing.T) {
	t.Parallel()
	s, p := openWithRedo(t, true)
	s.Submit(&block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{put(1, 0, 1, 1, 1024).Desc}, Lazy: true})
	s.Submit(&block.Op{Kind: block.OpDelete, Queue: 2, Remove: slices.Repeat([]block.Desc{{Count: 1}}, maxRedo/descLen), Lazy: true})
	must(t, do(t, s, succession(1, 1024, block.Desc{Base: 9})))
	if got := stateAfterCut(t, p.cut(t, s.opt.Dir)); got != "[1] 1" {
		t.Errorf("a power cut has left %s", got)
	}
}
