package replica

import (
	"bytes"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// longLog is a KeepLog at which only the test cuts a log.
const longLog = 1 << 30

// TestStreamSeeks seeks in a stream whose second half is only in the journal.
func TestStreamSeeks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(20)
		w.cutLogs()
		for _, n := range w.nodes {
			n.segments.full.Store(true)
		}
		w.grow(20)
		w.trim(25)
		_, r := w.leader(nil)
		want := block.StreamBounds{First: 25, Next: 400, LastBlock: 390, FirstTime: 1020, LastTime: 1390, Bytes: 38 * frameLen}
		if got := r.StreamBounds(queueID); got != want {
			t.Errorf("bounds %+v, want %+v", got, want)
		}
		for offset := range int64(420) {
			is := func(what string, at int64) func(block.StreamPlace, error) {
				at = min(max(at, 25), 400)
				want := block.StreamPlace{Offset: uint64(at), Time: 1000 + min(at/10*10, 390), Position: at / 10 * frameLen}
				return func(got block.StreamPlace, err error) {
					if got != want || err != nil {
						t.Fatalf("%s of offset %d: %+v, %v, want %+v", what, offset, got, err, want)
					}
				}
			}
			is("place", offset)(r.SeekOffset(queueID, uint64(offset)))
			is("time", (offset+9)/10*10)(r.SeekTime(queueID, 1000+offset))
			is("bytes", (offset+9)/10*10)(r.SeekBytes(queueID, (400-offset)*frameLen/10))
		}
		must(t, w.holds(r.g, 20))
	})
}

func TestStreamRefusesWrongOffset(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(2)
		if _, r := w.leader(nil); try(r, appendOp(10, 1, 8, 7)) {
			t.Error("an offset was given twice")
		}
		w.grow(1)
		leader, _ := w.leader(nil)
		must(t, w.holds(leader.group, 0))
	})
}

func TestSegmentsSurvivePowerCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.limit.Store(0)
		w.grow(60)
		w.cutLogs()
		w.grow(5)
		w.blackout()
		leader, _ := w.leader(nil)
		err := w.holds(leader.group, 0)
		found(t, planted.UnsyncedSegments, err != nil, "after the power cut: %v", err)
	})
}

// TestSegmentsAreWrittenAgain fails the first sync of a member's segments. Opened again, it must
// have all blocks.
func TestSegmentsAreWrittenAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &streamWorld{world: &world{keep: longLog, streams: true}}
		w.line = func(t *raft.InmemTransport) raft.Transport { return unpipelined{t} }
		w.open(t, 1)
		n, _ := w.followers()
		n.segments.failing.Store(true)
		w.grow(20)
		testwait.Within(t, patience, "a failed sync", func() bool {
			_ = n.group.raft.Snapshot().Error()
			return n.unsynced.Load()
		})
		w.stop(n)
		n.segments.failing.Store(false)
		w.start(n)
		w.cutLogs()
		w.whole(n)
		must(t, w.holds(n.group, 0))
	})
}

// unpipelined avoids the pipeline of Raft's test transport, which panics if a member refuses a
// request.
type unpipelined struct{ *raft.InmemTransport }

func (unpipelined) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestNextOffsetOutlivesMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.next = 5000
		w.do(block.TrimOp(queueID, block.StreamPlace{Offset: w.next}))
		w.grow(10)
		w.trim(w.next)
		w.cutLogs()
		w.blackout()
		_, r := w.leader(nil)
		got := r.StreamBounds(queueID)
		found(t, planted.ForgetEmpty, got.First != 5100 || got.Next != 5100 || got.LastTime != 6090, "bounds %+v", got)
	})
}

// TestSnapshotKeepsAcknowledgedBlocks sends a snapshot to a member that has stored blocks, but has
// not applied them since its restart.
func TestSnapshotKeepsAcknowledgedBlocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.limit.Store(0)
		w.grow(10)
		n, _ := w.followers()
		w.level(n)
		w.powerCut(n)
		w.grow(3)
		w.cutLogs()
		w.start(n)
		w.level(n)
		missing := n.group.Standing().Missing
		found(t, planted.DropAcknowledged, missing != 3*frameLen, "the member lacks %d bytes, want 3 blocks", missing)
	})
}

func TestStreamCopyResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(24)
		n, other := w.followers()
		w.level(n)
		w.stop(n)
		w.grow(48)
		w.cutLogs()
		n.segments.used.Store(unlimited)
		w.limit.Store(3 * testSegment)
		w.start(n)
		testwait.Until(t, "a lack of space", func() bool { return errors.Is(n.group.Fault(), syscall.ENOSPC) })
		n.segments.used.Store(0)
		testwait.Until(t, "half of the copy", func() bool { return n.group.Standing().Missing == 3*testSegment })
		if err := n.group.Fault(); !errors.Is(err, raftfence.ErrCatchingUp) {
			t.Errorf("half a copy counts as whole: %v", err)
		}
		w.powerCut(n)
		w.start(n)
		w.stop(other)
		w.grow(1) // the member counts towards the majority while it copies
		w.limit.Store(unlimited)
		w.whole(n)
		must(t, w.holds(n.group, 0))
		if got := w.fetched.Load() / frameLen; got != 48 {
			t.Errorf("%d blocks were fetched, want the 48 that were missed", got)
		}
	})
}

func TestDamagedSegmentsAreRepaired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(40)
		w.cutLogs()
		w.limit.Store(0)
		leader, r := w.leader(nil)
		w.spoil(leader, 330)
		blocks, _, err := r.ReadStream(queueID, 335, 1<<20, nil)
		for _, err := range []error{err, leader.group.Fault()} {
			if d, ok := errors.AsType[*block.DamageError](err); !ok || d.First != 330 || d.Next != 340 || !d.Repairable || len(blocks) > 0 {
				t.Fatalf("%d blocks and %v, want damage from 330 to 339", len(blocks), err)
			}
		}
		leader.segments.full.Store(true) // prevents the repair
		w.limit.Store(unlimited)
		testwait.Until(t, "a read from another member", func() bool {
			blocks, _, _ = r.ReadStream(queueID, 335, 1<<20, nil)
			return len(blocks) > 0 && sameBlock(blocks[0], grown(330))
		})
		leader.segments.full.Store(false)

		// No member has an intact copy, and only the scrubber reads.
		for i, n := range w.nodes {
			must(t, n.segments.Remove(n.segments.files()[i]))
		}
		for _, n := range w.nodes {
			testwait.Until(t, "a scrub", n.group.scrubber.recentlyVerified)
			w.whole(n)
			must(t, w.holds(n.group, 0))
		}
	})
}

func TestDamageOnAllMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(16)
		w.cutLogs()
		for _, n := range w.nodes {
			w.spoil(n, 30)
		}
		n := w.nodes[0]
		must(t, n.segments.Remove(n.segments.files()[0]))
		n.group.scrubber.hurry()
		testwait.Until(t, "the repair of all other blocks", func() bool { return n.group.Standing().Missing == frameLen })
		w.trim(40)
		for _, n := range w.nodes {
			w.whole(n)
			must(t, w.holds(n.group, 40))
		}
	})
}

// TestStreamTailIsDamaged damages a block in the journal before it reaches a segment.
func TestStreamTailIsDamaged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		n, _ := w.followers()
		n.segments.full.Store(true)
		w.grow(16)
		w.level(n)
		n.disk.Edit("journal/00000001.journal", func(b []byte) { b[bytes.Index(b, grown(100).Records)]++ })
		n.segments.full.Store(false)
		w.cutLogs()
		w.whole(n)
		if got := w.fetched.Load() / frameLen; got != 1 {
			t.Errorf("%d blocks were fetched, want 1", got)
		}
		must(t, w.holds(n.group, 0))
	})
}

func TestTrimAndDropFreeSegments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		n := w.nodes[0]
		files := func(want int) {
			t.Helper()
			testwait.Until(t, "the right number of segments", func() bool { return len(n.segments.files()) == want })
		}
		w.grow(32)
		w.cutLogs()
		n.segments.full.Store(true)
		w.grow(8)
		testwait.Until(t, "a fault", func() bool { return errors.Is(n.group.Fault(), syscall.ENOSPC) })
		w.trim(250)
		files(1)
		must(t, w.holds(n.group, 250))
		w.blackout() // the snapshot still refers to the deleted files
		w.whole(n)
		files(2)
		must(t, w.holds(n.group, 250))

		w.do(&block.Op{Kind: opDropQueue, Queue: queueID})
		w.do(grown(w.next)) // from an engine that has not stopped yet
		files(0)
		w.next = 0
		w.grow(1)
		files(1)
		must(t, w.holds(n.group, 0))
		must(t, errors.Join(n.group.Close(), n.group.Delete()))
		files(0)
	})
}

func TestIdleStreamLeavesJournal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(5 << 20 / frameLen)
		n := w.nodes[0]
		w.level(n)
		testwait.Until(t, "a small journal", func() bool {
			names, _ := n.disk.Dir("journal").List()
			return n.group.log.Bytes() < 1<<20 && len(names) <= 4 // the last two files, the reserve, the witness
		})
		must(t, w.holds(n.group, 0))
	})
}

func TestMirrorStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		from, to := newStreamWorld(t, 1, longLog), newStreamWorld(t, 2, longLog)
		from.do(&block.Op{Kind: block.OpState, Queue: queueID, Desc: block.Desc{Base: 3, Size: 1}, Records: []byte("x")})
		source := from.nodes[0]
		var m *Mirror
		for _, first := range []uint64{15, 42, 250, 400} {
			from.grow(10)
			from.trim(first)
			from.level(source)
			to.retry("an update", func(r *LeaderLog) bool {
				if m == nil || m.to != r {
					m = NewMirror(source.group, r, queueID, 0)
				}
				_, err := m.Update(t.Context(), true)
				return err == nil
			})
			got, want := m.to.StreamBounds(queueID), source.group.StreamBounds(queueID)
			if got.First != want.First || got.Next != want.Next || got.Bytes != want.Bytes || m.to.State(queueID, 3) != "x" {
				t.Fatalf("the copy has %+v and the state %q, want %+v", got, m.to.State(queueID, 3), want)
			}
			must(t, from.holds(m.to.g, first/10*10))
		}
	})
}
