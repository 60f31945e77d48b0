package replica

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// pushOut adds enough entries that the earlier ones leave the cache of the journal.
func (w *world) pushOut() {
	filler := put(1<<30, 1, 100<<10)
	w.do(filler)
	w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{filler.Desc}})
}

func TestCompactionKeepsWhatItCannotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 31, 1<<20, nil)
		op := put(0, 3, 1000)
		w.do(op)
		w.pushOut()
		n, _ := w.leader(nil)
		n.disk.FailReads("journal/", true)
		if _, err := n.group.member.load(queueID, op.Desc); err == nil || errors.Is(err, block.ErrCorrupt) {
			t.Errorf("loading the block: %v, want an error after which the engine asks again", err)
		}
		n.group.snapshots.kept.Store(0)
		testwait.Within(t, patience, "a snapshot", func() bool { return n.group.snapshots.end.Load() != nil })
		if err := n.group.Fault(); !errors.Is(err, syscall.EIO) || n.group.intact() {
			t.Errorf("the fault is %v", err)
		}
		n.disk.FailReads("journal/", false)
		w.holds(n, op)
		w.stop(n)
		w.start(n)
		w.holds(n, op)
	})
}

func TestCopyThatStaysUnreadableIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{keep: 1 << 20, readPatience: time.Nanosecond}).open(t, 32)
		w.do(put(0, 3, 1000))
		w.pushOut()
		bad, _ := w.leader(nil)
		bad.disk.FailReads("journal/", true)
		bad.group.scrubber.hurry()
		testwait.Within(t, patience, "an intact member to lead", bad.replaceable.Load)
	})
}

func TestUnreadableSnapshotIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := stored(t, put(0, 3, 1000))
		n := w.nodes[0]
		must(t, n.group.Close())
		n.disk.FailReads("snapshots/", true)
		if _, _, err := n.group.restore(); !errors.Is(err, syscall.EIO) || errors.Is(err, journal.ErrDamaged) {
			t.Errorf("while it cannot be read: %v", err)
		}
		n.disk.FailReads("snapshots/", false)
		if _, st, err := n.group.restore(); err != nil || st.queues[queueID] == nil {
			t.Errorf("afterwards the queue is gone: %v", err)
		}
	})
}

func TestUnreadableSegments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 33, 1<<20)
		w.grow(10)
		w.cutLogs()
		bad, r := w.leader(nil)
		bad.disk.FailReads("segments/", true)
		testwait.Within(t, patience, "a read from another member", func() bool {
			blocks, _, err := r.ReadStream(queueID, 0, 1, nil)
			return err == nil && sameBlock(blocks[0], grown(0))
		})
		if err := bad.group.Fault(); !errors.Is(err, syscall.EIO) || errors.Is(err, block.ErrCorrupt) {
			t.Errorf("the fault is %v", err)
		}

		w.stop(bad)
		w.readPatience = time.Nanosecond
		w.start(bad)
		w.level(bad)
		testwait.Within(t, patience, "the files to be replaced", func() bool { return w.holds(bad.group, 0) == nil })
		w.whole(bad)
	})
}

// The blocks are only in a journal that stays unreadable, so the segments get them from other members.
func TestUnreadableTail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 34, 4<<20)
		bad, _ := w.followers()
		w.stop(bad)
		w.readPatience = time.Nanosecond
		bad.segments.full.Store(true)
		w.start(bad)
		w.grow(20) // more than the member and the journal keep in memory
		w.level(bad)
		bad.disk.FailReads("journal/", true)
		if err := w.holds(bad.group, 0); !errors.Is(err, errTransient) {
			t.Errorf("reading the tail: %v", err)
		}
		bad.segments.full.Store(false)
		testwait.Within(t, patience, "a full copy", func() bool { return w.holds(bad.group, 0) == nil })
	})
}
