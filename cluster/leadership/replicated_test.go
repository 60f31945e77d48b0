package leadership

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A store stays as a crash left it until Recovered is called. A node that stops during startup must
// therefore not have called it.
func TestStoreNotAskedBeforeRecover(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		n := makeNode(t, "a")
		must(t, n.cluster.Open(t.Context(), n.Links()))
		if n.disk.asked {
			t.Error("the store was asked for what it had before Recover")
		}
	})
}

// A group's log may still list the blocks of a queue that the metadata has deleted.
func TestRecoverLeavesBlocksToTheirGroup(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		n := makeNode(t, "a")
		must(t, n.cluster.Open(t.Context(), n.Links()))
		r, err := n.cluster.Propose(t.Context(), meta.DeclareReplicaGroup{Members: []string{"a"}, Preferred: "a", Size: 1})
		must(t, err)
		for _, c := range []meta.Command{
			meta.PutVHost{VHost: meta.VHost{Name: "v"}},
			meta.DeclareQueue{Queue: meta.Queue{VHost: "v", Name: "q", Type: meta.TypeQuorum, Durable: true, Group: r.Group.ID}},
		} {
			_, err := n.cluster.Propose(t.Context(), c)
			must(t, err)
		}
		deleted := n.cluster.State().Queue("v", "q")
		_, err = n.cluster.Propose(t.Context(), n.opts.Deletion(deleted))
		must(t, err)
		_, err = n.Recover(n.cluster.State(), "")
		must(t, err)

		storeID := func(group uint64) uint64 { return 1<<63 | group<<40 | deleted.ID }
		if !n.disk.keeps(storeID(r.Group.ID)) {
			t.Error("the blocks are dropped behind the back of their group")
		}
		if n.disk.keeps(storeID(r.Group.ID + 1)) {
			t.Error("the blocks stay although no group will ever drop them")
		}
	})
}

// TestLeaderWithOldMetadata makes a node lead a group before it learns that a queue has left. An
// engine for that queue would confirm messages that are never delivered.
func TestLeaderWithOldMetadata(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, c, _ := startThree(t)
		r, err := a.cluster.Propose(t.Context(), meta.DeclareReplicaGroup{Members: []string{"a", "b", "c"}, Preferred: "a", Size: 3})
		must(t, err)
		group := r.Group
		lead := func(to *testNode) bool { // on a busy machine any may be elected
			for _, n := range []*testNode{a, b, c} {
				if n != to && n.replicas.LeaderLog(group.ID) != nil {
					_ = n.replicas.HandOver(t.Context(), group.ID, to.cluster.NodeID()) // it is asked again
				}
			}
			return to.replicas.Leader(group.ID) == to.cluster.NodeID()
		}
		testwait.Until(t, "a to lead, and the others to be level", func() bool {
			members := a.replicas.Members(group.ID)
			return lead(a) && len(members) == 3 && !slices.ContainsFunc(members, func(m groups.Member) bool { return !m.Known })
		})
		for _, name := range []string{"leaves", "stays"} { // so late that nothing starts their engines
			_, err := a.cluster.Propose(t.Context(), meta.DeclareQueue{Queue: meta.Queue{VHost: "v", Name: name, Type: meta.TypeQuorum, Durable: true, Group: group.ID}})
			must(t, err)
		}
		c.hold(t, a)
		release := sync.OnceFunc(c.holding.Unlock)
		defer release()
		leaves, moveError := c.cluster.State().Queue("v", "leaves"), c.cluster.State().Queue("v", "stays")

		want := &meta.ReplicaGroup{Members: []string{"a", "b"}, Preferred: "a", Size: 2}
		testwait.Until(t, "the queue to leave", func() bool { return a.Regroup(t.Context(), groups.ErrCannotChange, leaves, group, want) == nil })
		testwait.Until(t, "its seal to be deleted", func() bool {
			lead(a)
			r := a.replicas.LeaderLog(group.ID)
			return r != nil && r.State(leaves.ID, block.ReservedState) == ""
		})
		testwait.Until(t, "c to lead", func() bool { return lead(c) })
		if c.replicas.Led(leaves) != nil {
			t.Error("the queue has an engine in the group that it has left")
		}

		release()
		testwait.Until(t, "the other queue to go on", func() bool { return lead(c) && c.replicas.Led(moveError) != nil })
		if c.replicas.Led(leaves) != nil {
			t.Error("the queue has an engine in the group that it has left, once that is known")
		}
		ctx, cancel := context.WithTimeout(t.Context(), testwait.Patience)
		defer cancel()
		if _, err := (&moveService{leaders: c.Leaders}).AwaitBegun(ctx, nil); err != nil {
			t.Errorf("a drain waits for a node that leads a quorum queue: %v", err)
		}
	})
}

func TestConvertIntoDeletedGroup(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, _, q := startPair(t)
		drop := true
		must(t, a.IntoGroup(func() (uint64, error) {
			r, err := a.cluster.Propose(t.Context(), meta.DeclareReplicaGroup{Members: []string{"a"}, Preferred: "a", Size: 1})
			must(t, err)
			if drop {
				drop = false
				_, err = a.cluster.Propose(t.Context(), meta.DropReplicaGroup{ID: r.Group.ID})
			}
			return r.Group.ID, err
		}, func(group uint64) error { return a.Convert(t.Context(), q.VHost, q.Name, group) }))
		if a.cluster.State().QueueByID(q.ID).Group == 0 {
			t.Error("the queue is in no group")
		}
	})
}
