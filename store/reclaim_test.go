package store

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// steppedFlow writes blocks between all steps of the janitor.
type steppedFlow struct {
	t *testing.T
	reclaim
	next uint64
	kept []*block.Op
}

func newSteppedFlow(t *testing.T) *steppedFlow {
	s := openAt(t, Options{Dir: t.TempDir(), Sync: SyncOS, MemTable: 512 << 10, ValueFile: 16 << 20, Slack: 1 << 20, tick: noTick})
	t.Cleanup(func() { closeStore(t, s) })
	return &steppedFlow{t: t, reclaim: reclaim{s: s}}
}

// tick keeps one small block, passes one of size bytes through unless that is 0, and takes a step.
func (f *steppedFlow) tick(size int) (padded bool) {
	t, s := f.t, f.s
	f.next++
	stays := put(1, f.next, 1, 1, 1<<10)
	f.kept = append(f.kept, stays)
	must(t, do(t, s, stays))
	if size > 0 {
		passes := put(2, f.next, 1, 1, size)
		must(t, do(t, s, passes))
		must(t, do(t, s, &block.Op{Kind: block.OpDelete, Queue: 2, Remove: []block.Desc{passes.Desc}}))
	}
	before := f.padded.Add(-s.opt.tick)
	f.padded = before
	must(t, f.step())
	testwait.Until(t, "the memtable is not flushed", func() bool { return flushed(s.opt.Dir) })
	must(t, s.compactor.compact(s))
	return f.padded.After(before)
}

func TestSlowFlowIsRarelyPadded(t *testing.T) {
	t.Parallel()
	f, pads := newSteppedFlow(t), 0
	f.tick(2 << 20)
	for i := range padInFlow {
		if f.tick(i % 2 << 10) { // a backlog is deleted in whole blocks, so not in every step
			pads++
		}
	}
	if pads != 1 {
		t.Errorf("%d paddings in %d steps, want 1", pads, padInFlow)
	}
}

// A queue that nobody consumes must not keep the garbage of a busy one.
func TestPinnedFilesAreFreedInAFlow(t *testing.T) {
	t.Parallel()
	f := newSteppedFlow(t)
	for f.s.stats.gcRuns.Load() == 0 {
		if f.tick(4 << 20); f.next > 30 {
			t.Fatalf("no file was freed, and the store takes %s", mb(f.s.stats.disk.Load()))
		}
	}
	for _, op := range f.kept {
		if got, err := f.s.Load(op.Queue, op.Desc); err != nil || string(got) != content(op) {
			t.Errorf("block %d is lost: %v", op.Desc.Base, err)
		}
	}
}

// Nor must one that gets a third of the flow.
func TestFilesOfABacklogAreFreedInAFlow(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	f := newSteppedFlow(t)
	for f.s.stats.gcRuns.Load() == 0 {
		must(t, do(t, f.s, put(3, f.next, 1, 1, 2<<20)))
		f.tick(4 << 20)
		if f.next > 30 {
			t.Fatalf("%s of messages take %s", mb(f.s.live.Load()), mb(f.s.stats.disk.Load()))
		}
	}
}
