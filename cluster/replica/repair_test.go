package replica

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// holds waits until n can read the block of op, and has no fault.
func (w *world) holds(n *node, op *block.Op) {
	w.t.Helper()
	testwait.Within(w.t, patience, n.id+" to have the block", func() bool {
		records, err := n.group.member.load(queueID, op.Desc)
		return err == nil && bytes.Equal(records, op.Records) && n.group.Fault() == nil
	})
}

// A block is on two disks, and one of them loses it. That member and the one that never had it must
// wait for the third.
func TestDamagedTail(t *testing.T) {
	t.Parallel()
	const file = "journal/00000001.journal"
	for how, damage := range map[string]func(n *node, at int){
		"flipped":   func(n *node, at int) { n.disk.Edit(file, func(b []byte) { b[at] ^= 1 }) },
		"zeroed":    func(n *node, at int) { n.disk.Edit(file, func(b []byte) { clear(b[at:]) }) },
		"truncated": func(n *node, at int) { n.disk.Truncate(file, at) },
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 21, 1<<20, nil)
				bad, good, behind := w.nodes[0], w.nodes[1], w.nodes[2]
				w.stop(behind)
				op := put(0, 3, 1000)
				w.do(op)
				w.stop(bad)
				w.stop(good)
				at := 0
				bad.disk.Edit(file, func(b []byte) { at = bytes.Index(b, op.Records) })
				damage(bad, at)
				w.start(bad)
				w.start(behind)
				if bad.group.Fault() == nil {
					_, r := w.leader(nil)
					found(t, planted.TrustTail, !has(r, op), "a confirmed block is lost")
					return
				}
				found(t, planted.TrustTail, false, "")
				for _, n := range []*node{bad, behind} {
					if _, ok := w.elect(n, 200*time.Millisecond); ok {
						t.Fatalf("%s leads without the block", n.id)
					}
				}
				w.stop(bad) // the fence stays
				w.start(bad)
				if err := bad.group.Fault(); !errors.Is(err, raftfence.ErrSurveying) {
					t.Errorf("after a restart the fault is %v", err)
				}
				w.start(good)
				w.leader(nil)
				for _, n := range w.nodes {
					w.holds(n, op)
				}
			})
		})
	}
}

// stored returns a world in which all members have the block of op in their store, and a snapshot.
func stored(t *testing.T, op *block.Op) *world {
	w := newWorld(t, 22, 10<<10, nil)
	w.do(op)
	for _, n := range w.nodes {
		testwait.Within(t, patience, "the block to be in the store", func() bool {
			filler := put(1<<30, 1, 30<<10)
			w.do(filler)
			w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{filler.Desc}})
			pieces := n.group.member.find(queueID, op.Desc)
			return len(pieces) > 0 && pieces[0].index == 0 && n.group.snapshots.end.Load() != nil
		})
	}
	return w
}

func (n *node) loseStore() { _ = n.disk.Do(func() { clear(n.store.now) }) }

func TestDamagedBlockIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		op := put(0, 3, 1000)
		w := stored(t, op)
		bad, _ := w.leader(nil)
		bad.loseStore()
		bad.group.scrubber.hurry()
		testwait.Within(t, patience, "an intact member to lead", bad.replaceable.Load)
		must(t, bad.group.Close())
		must(t, bad.group.Discard())
		w.stop(bad)
		w.start(bad)
		w.holds(bad, op)
	})
}

// The leader does not know of its own damage until a damaged member asks.
func TestNoCopyIsDroppedForDamagedOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := stored(t, put(0, 3, 1000))
		for _, n := range w.nodes {
			n.loseStore()
		}
		w.nodes[0].group.scrubber.hurry()
		for _, n := range w.nodes {
			testwait.Within(t, patience, n.id+" to find its damage", func() bool { return n.group.Fault() != nil })
		}
		for _, n := range w.nodes {
			if n.replaceable.Load() {
				t.Errorf("%s would drop its copy", n.id)
			}
		}
	})
}

func TestDamagedSnapshotIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		op := put(0, 3, 1000)
		w := stored(t, op)
		for i, damage := range []func(n *node, name string){
			func(n *node, name string) { n.disk.Edit(name, func(b []byte) { b[5] ^= 1 }) },
			func(n *node, name string) { must(t, n.disk.Remove(name)) },
		} {
			bad := w.nodes[i]
			w.stop(bad)
			names, _ := bad.disk.List()
			for _, name := range names {
				if strings.HasPrefix(name, "snapshots/") {
					damage(bad, name)
				}
			}
			w.start(bad)
			w.holds(bad, op)
		}
	})
}

func TestNoCopyIsDroppedForSilentMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := stored(t, put(0, 3, 1000))
		n := w.nodes[0]
		must(t, n.group.Close())
		o := n.group.opts
		o.Snapshots, o.Stored = n.disk.Dir("elsewhere"), n.store.recover()
		_, o.Transport = raft.NewInmemTransport(raft.ServerAddress(n.id))
		g, err := Open(o)
		if err == nil {
			must(t, g.Close())
		}
		if !errors.Is(err, errBadSnapshot) || len(n.store.recover()) == 0 {
			t.Errorf("got %v and %d stored queues, want a refusal that keeps the blocks", err, len(n.store.recover()))
		}
	})
}

func TestUnknownOpStopsMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 23, 1<<20, nil)
		var n *node
		testwait.Within(t, patience, "a member to stop", func() bool {
			for _, n = range w.nodes {
				if errors.Is(n.group.Fault(), ErrHalted) {
					return true
				}
				var e encoder
				e.begin(header{})
				_ = n.group.raft.Apply(append(e.buf, 0xee, 1), 0).Error() // only the leader takes it
			}
			return false
		})
		if err := n.group.raft.Snapshot().Error(); err == nil {
			t.Error("it takes a snapshot without the entry")
		}
		for _, command := range []any{&raft.AppendEntriesRequest{Term: 99}, &raft.RequestVoteRequest{Term: 99}} {
			if n.group.admit(&raft.RPC{Command: command, RespChan: make(chan raft.RPCResponse, 1)}) {
				t.Errorf("it answers a %T", command)
			}
		}
	})
}

// A member that has nothing may have been removed and added again, and have forgotten its vote.
func TestBlankMemberHasNoVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newWorld(t, 24, 1<<20, nil).nodes[0]
		_, line := raft.NewInmemTransport("new")
		g, err := Open(Options{ID: 2, Node: "new", Transport: line, Journal: n.journal, Snapshots: n.disk.Dir("snapshots"), Store: n.store})
		must(t, err)
		defer g.Close()
		if g.admit(&raft.RPC{Command: &raft.RequestVoteRequest{Term: 3}, RespChan: make(chan raft.RPCResponse, 1)}) {
			t.Error("it is asked for its vote")
		}
	})
}

// The snapshot is later than the damage, and has its records in the log before it.
func TestTakeOverKeepsWhatIsIntact(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 25, 1<<20, nil)
		kept, lost := put(0, 3, 1000), put(10, 3, 2000)
		w.do(kept)
		w.do(lost)
		n, _ := w.leader(nil)
		must(t, n.group.raft.Snapshot().Error())
		for _, each := range w.nodes {
			w.stop(each)
		}
		n.disk.Edit("journal/00000001.journal", func(b []byte) { b[bytes.Index(b, lost.Records)] ^= 1 })
		n.takesOver = true
		w.start(n)
		_, r := w.leader(nil)
		if records, err := r.Load(queueID, kept.Desc); !bytes.Equal(records, kept.Records) {
			t.Errorf("the block before the damage: %v", err)
		}
	})
}

func TestDamagedLeaderRemovesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := stored(t, put(0, 3, 1000))
		bad, _ := w.leader(nil)
		bad.loseStore()
		testwait.Within(t, patience, "the damage to be found", func() bool {
			if done, _ := bad.group.Change([]string{bad.id}, nil); done {
				t.Fatal("the damaged copy is the only one")
			}
			bad.group.scrubber.hurry()
			return bad.group.Fault() != nil
		})
	})
}

// A restarted member has a snapshot with a block that its store has deleted since. It can replay
// the deletion only with a majority, for which it has to send that snapshot.
func TestTransferBeforeReplay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gone, kept := put(0, 3, 1000), put(10, 1, 10)
		w := stored(t, gone)
		late := w.nodes[0]
		w.outrun(late)
		w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{gone.Desc}})
		w.do(kept)
		n, _ := w.leader(nil)
		for _, each := range w.nodes {
			w.stop(each)
		}
		w.start(n)
		w.start(late)
		w.leader(late)
		w.holds(late, kept)
	})
}

// A follower has acknowledged an entry, and finds it damaged when it comes to apply it.
func TestEntryDamagedBeforeItIsApplied(t *testing.T) {
	t.Parallel()
	for _, othersAnswer := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 24, 1<<20, nil)
			op := put(0, 3, 1000)
			w.do(op)
			bad := w.nodes[2]
			w.holds(bad, op)
			w.stop(bad)
			synctest.Wait()
			w.start(bad) // it applies nothing before it hears from a leader
			bad.disk.Edit("journal/00000001.journal", func(b []byte) { b[bytes.Index(b, op.Records)] ^= 1 })
			testwait.Within(t, patience, "the member to ask for a new start", bad.unsynced.Load)
			if err := bad.group.Fault(); !errors.Is(err, journal.ErrDamaged) {
				t.Errorf("the fault is %v", err)
			}
			if !othersAnswer {
				w.isolate(bad)
			}
			before, _ := bad.group.log.LastIndex()
			must(t, bad.group.Close())
			if after, _ := bad.group.log.LastIndex(); (after < before) != othersAnswer {
				t.Errorf("other members answer: %t; the log's end has gone from %d to %d", othersAnswer, before, after)
			}
			if !othersAnswer {
				return
			}
			options := bad.group.opts // the journal stays open, as in a node
			_, bad.trans = raft.NewInmemTransport(raft.ServerAddress(bad.id))
			options.Transport = bad.trans
			var err error
			bad.group, err = Open(options)
			must(t, err)
			if !bad.group.fence.Raised() {
				t.Error("the member votes without entries that it has acknowledged")
			}
			w.connect(bad)
			w.holds(bad, op)
		})
	}
}
