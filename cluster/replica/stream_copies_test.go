package replica

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// withGap returns a world whose last node follows the log, but cannot fetch the first 8 blocks.
func withGap(t *testing.T) *streamWorld {
	w := newStreamWorld(t, 1, longLog)
	w.limit.Store(0)
	w.stop(w.nodes[2])
	w.grow(8)
	w.cutLogs()
	w.start(w.nodes[2])
	w.level(w.nodes[2])
	return w
}

func (w *streamWorld) faultless(id string) bool {
	return slices.ContainsFunc(w.nodes[:], func(n *node) bool { return n.id == id && n.group != nil && n.group.Fault() == nil })
}

func TestRemovalWaitsForGaps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := withGap(t)
		late := w.nodes[2]
		leader, _ := w.leader(late)
		want := []string{leader.id, late.id}
		if _, err := leader.group.Change(want, w.faultless); len(leader.group.Members()) != 3 {
			t.Fatalf("one of two full copies was removed (%v)", err)
		}
		if a, b := leader.group.SegmentBytes(), late.group.SegmentBytes(); a != 8*frameLen || b != 0 {
			t.Errorf("the segments have %d and %d bytes, want 8 blocks and none", a, b)
		}
		w.limit.Store(unlimited)
		w.retry("the removal", func(r *LeaderLog) bool {
			done, _ := r.g.Change(want, w.faultless)
			return done
		})
		must(t, w.holds(late.group, 0))
	})
}

// The member with the latest log has a gap, which only a member that is due for removal can fill.
func TestTakeOverWithGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := withGap(t)
		source, late := w.nodes[1], w.nodes[2]
		w.stop(source)
		w.grow(1)
		w.stop(w.nodes[0])
		w.stop(late)
		late.takesOver, late.sources = true, []string{source.id}
		w.start(late)
		_, r := w.leader(nil)
		if _, err := r.g.Change([]string{late.id}, w.faultless); r.g.Removed(source.id) {
			t.Fatalf("the last copy was removed (%v)", err)
		}
		_, _, err := r.ReadStream(queueID, 0, 1<<20, nil)
		for _, err := range []error{err, r.g.Fault()} {
			if d, ok := errors.AsType[*block.DamageError](err); !ok || !d.Repairable || d.Everywhere {
				t.Errorf("got %#v, want damage that may be repaired", err)
			}
		}
		w.start(source)
		w.limit.Store(unlimited)
		w.whole(late)
		must(t, w.holds(late.group, 0))
	})
}

func TestReadNamesWhatNoMemberHas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := withGap(t)
		late := w.nodes[2]
		w.spoil(w.nodes[0], 0)
		w.spoil(w.nodes[1], 0)
		late.segments.full.Store(true) // keeps its gap
		w.limit.Store(unlimited)
		testwait.Until(t, "the loss of one block", func() bool {
			_, _, err := late.group.member.streams.read(queueID, atOffset(0), 0)
			d, ok := errors.AsType[*block.DamageError](err)
			return ok && d.Everywhere && d.Next == 10
		})
	})
}

// Each member loses a snapshot file in another way, and none can fetch blocks.
func TestSegmentsOutliveSnapshotFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.limit.Store(0)
		w.grow(16)
		w.cutLogs()
		for i, n := range w.nodes {
			s := n.group.snapshots
			w.stop(n)
			if i == 0 {
				n.disk.Edit("snapshots/"+s.name, func(b []byte) { b[3]++ })
			} else {
				must(t, s.disk.Remove([]string{1: s.name, 2: s.spare()}[i]))
			}
		}
		for _, n := range w.nodes {
			w.start(n)
			must(t, w.holds(n.group, 0))
		}
		w.grow(1)
		g := w.nodes[2].group
		g.scrubber.hurry()
		testwait.Within(t, patience, "a new spare", func() bool {
			_, err := g.snapshots.read(g.snapshots.spare())
			return err == nil
		})
	})
}
