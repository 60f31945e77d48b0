package replica

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
)

// stallLeader makes the leader's journal hang, once it has synced all that it has.
func (w *world) stallLeader() (*node, *LeaderLog) {
	n, r := w.leader(nil)
	time.Sleep(time.Second) // the followers have their pipelines then
	n.pace.stall()
	return n, r
}

// confirmed reports whether an operation succeeds in much more time than a commit takes.
func confirmed(result answer) bool {
	select {
	case err := <-result:
		return err == nil
	case <-time.After(20 * syncTime):
		return false
	}
}

// The leader returns without entries that it has confirmed, beside only one member that has them.
func TestPowerCutOfLaggingLeader(t *testing.T) {
	for _, all := range []bool{false, true} {
		t.Run(fmt.Sprint("all nodes: ", all), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := (&world{keep: 1 << 20, distrust: all}).open(t, 1)
				old, r := w.stallLeader()
				a, b := w.followers()
				synced := old.group.raft.LastIndex()
				var ops []*block.Op
				for i := range uint64(20) {
					op := put(i, 1, 1000)
					ops = append(ops, op)
					if !confirmed(submit(r, op)) {
						t.Fatalf("block %d waits for the leader's disk", i)
					}
					if records, err := r.Load(queueID, op.Desc); err != nil || !bytes.Equal(records, op.Records) {
						t.Fatalf("the leader cannot read block %d: %v", i, err)
					}
				}
				if all {
					w.powerCut(old, a, b)
					w.start(a)
				} else {
					w.powerCut(old)
					w.stop(b)
				}
				w.start(old)
				if last := old.group.raft.LastIndex(); last != synced {
					t.Fatalf("the log of the former leader ends at %d, want %d", last, synced)
				}
				if _, ok := w.elect(old, 200*time.Millisecond); ok {
					t.Fatal("the former leader is elected without what it has confirmed")
				}
				w.leader(nil)
				w.start(b)
				for _, n := range w.nodes {
					for _, op := range ops {
						w.holds(n, op)
					}
				}
			})
		})
	}
}

// An entry is in the leader's buffer and on one disk. The majority that returns has neither.
func TestLeaderCountsOnlyWhatItHasSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 1<<20, nil)
		old, r := w.stallLeader()
		quick, slow := w.followers()
		slow.pace.stall()
		op := put(0, 1, 16)
		ok := confirmed(submit(r, op))
		w.powerCut(old, quick, slow)
		w.start(old)
		w.start(slow)
		_, next := w.leader(nil)
		found(t, planted.CountUnsynced, ok && !has(next, op), "a confirmed block is lost")
	})
}

func TestWhenCommitsWaitForTheLeadersDisk(t *testing.T) {
	yes := func(string) bool { return true }
	for name, stall := range map[string]func(w *world, leader, follower *node){
		"a follower is down": func(w *world, leader, follower *node) {
			w.stop(follower)
			w.stallLeader()
		},
		"the buffer is full": func(w *world, _, _ *node) {
			_, r := w.stallLeader()
			for i := range uint64(testUnsynced / (100 << 10)) {
				do(w.t, r, put(i, 1, 100<<10))
			}
		},
		"the members change": func(w *world, leader, _ *node) {
			w.stallLeader()
			go func() {
				_, _ = leader.group.Change([]string{"n0", "n1", "n2", "new"}, func(string) bool { return false })
			}()
			synctest.Wait()
		},
		"there are two members": func(w *world, leader, follower *node) {
			_, err := leader.group.Change([]string{leader.id, follower.id}, yes)
			must(w.t, err)
			w.stallLeader()
		},
		"it is the only member": func(w *world, leader, _ *node) {
			w.recoverFrom(leader)
			w.stallLeader()
		},
		"it is the only voter": func(w *world, leader, follower *node) {
			leader.sources = []string{follower.id}
			w.recoverFrom(leader)
			w.start(follower)
			w.stallLeader()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, longLog, nil)
				leader, _ := w.leader(nil)
				follower, _ := w.followers()
				stall(w, leader, follower)
				result := submit(leader.group.current(), put(1000, 1, 100<<10))
				if confirmed(result) {
					t.Fatal("the block is confirmed without the leader's disk")
				}
				leader.pace.resume()
				must(t, <-result)
			})
		})
	}
}

// recoverFrom stops all nodes, and starts n as the only voter.
func (w *world) recoverFrom(n *node) *LeaderLog {
	for _, o := range w.nodes {
		w.stop(o)
	}
	n.takesOver = true
	w.start(n)
	_, r := w.leader(nil)
	return r
}

func TestLeaderThatCannotWriteIsNoMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 1<<20, nil)
		leader, r := w.stallLeader()
		down, _ := w.followers()
		w.stop(down)
		op := put(0, 1, 16)
		result := submit(r, op)
		time.Sleep(10 * syncTime)
		leader.disk.Off()
		leader.pace.resume()
		if <-result == nil || has(r, op) {
			t.Error("the leader has applied an entry that only one member has")
		}
	})
}

// What a power cut leaves of a lagging leader is an earlier state of the group, and whole.
func TestStoreAndSnapshotDoNotOvertakeTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := put(0, 3, 1000)
		w := stored(t, old)
		n, r := w.stallLeader()
		do(t, r, &block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{old.Desc}})
		do(t, r, put(10, 1, 16))
		n.group.scrubber.resave.Store(true)
		time.Sleep(time.Second)
		n.store.Submit(&block.Op{Kind: block.OpSync})
		w.powerCut(n)
		if blocks := w.recoverFrom(n).Recovered(queueID).Blocks; !slices.Equal(blocks, []block.Desc{old.Desc}) {
			t.Fatalf("the member has the blocks %+v, want those of its journal", blocks)
		}
		w.holds(n, old)
	})
}

func TestDeletionFollowsTheSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		op := put(0, 3, 1000)
		w := stored(t, op)
		n, r := w.stallLeader()
		do(t, r, &block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{op.Desc}})
		n.pace.resume()
		must(t, n.group.member.lag.Flush())
		if _, err := n.store.Load(queueID, storeDesc(0, op.Desc.Count, op.Desc.Size)); err == nil {
			t.Error("the store keeps a deleted block")
		}
	})
}

func TestTrimDoesNotOvertakeTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t, 1, longLog)
		w.grow(20)
		w.cutLogs()
		n, _ := w.stallLeader()
		synced := w.next
		w.grow(4)
		w.trim(170)
		time.Sleep(time.Second)
		w.powerCut(w.nodes[:]...)
		w.start(n)
		must(t, (&streamWorld{next: synced}).holds(n.group, 0))
		w.blackout()
		for _, n := range w.nodes {
			w.whole(n)
			must(t, w.holds(n.group, 170))
		}
	})
}

// settledReports is a store that only takes reports of settled records.
type settledReports struct {
	block.LeanLog
	blocks chan block.Desc
}

func (s settledReports) Settled(_ uint64, d block.Desc, _ block.Settled) { s.blocks <- d }

func TestSettledRecordsStayUntilTheSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		op := put(0, 3, 1000)
		n, r := stored(t, op).stallLeader()
		do(t, r, &block.Op{Kind: block.OpGone, Queue: queueID, Desc: op.Desc, Gone: []uint64{1}})
		store := settledReports{blocks: make(chan block.Desc, 1)}
		n.group.member.reportSettled(store)
		early := len(store.blocks)
		n.pace.resume()
		must(t, n.group.member.lag.Flush())
		if early != 0 || len(store.blocks) != 1 {
			t.Errorf("%d reports before the sync and %d after it, want 0 and 1", early, len(store.blocks))
		}
	})
}
