package failover

import (
	"fmt"
	"testing"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func (v *victim) voters() (count int) {
	for _, m := range must(v.n.Admin().ListMembers(v.t.Context(), &adminv1.ListMembersRequest{Vhost: "/", Name: v.name})).GetMembers() {
		if m.GetVoter() {
			count++
		}
	}
	return count
}

func grow(c *testcluster.Cluster, by int) (added []*testcluster.Node) {
	for range by {
		added = append(added, must(c.Add()))
	}
	return added
}

// The new members of the old queue get their votes only after some rounds of maintenance.
func TestNewQueueHasItsCopiesWhileAnOldOneGrows(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ nodes, queues int }{
		"one node from the start":    {1, 1},
		"founders have left":         {3, 1},
		"several groups on one node": {3, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, test.nodes)
				first := c.Nodes[0]
				old := newVictim(t, c, first, "old", "quorum", 6)
				for _, n := range c.Nodes[1:test.queues] {
					newVictim(t, c, n, "old on "+n.Name, "quorum", 6)
				}
				for _, n := range c.Nodes[1:] {
					must(n.Admin().LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}))
					n.Kill()
				}
				added := grow(c, 2)
				v := newVictim(t, c, first, "new", "quorum", 2)
				if n := old.voters(); n != 1 {
					t.Fatalf("the old queue has %d voters already", n)
				}
				first.Kill()
				if n := must(channelAt(c, added[0]).QueueDeclarePassive(v.name, true, false, false, false, nil)).Messages; n != 2 {
					t.Errorf("%d of 2 confirmed messages are left", n)
				}
			})
		})
	}
}

func TestGrownGroupTakesNewQueuesFromEveryNode(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		old := newVictim(t, c, c.Nodes[0], "old", "quorum", 1)
		grow(c, 3)
		old.soon("3", func() string { return fmt.Sprint(old.voters()) })
		time.Sleep(2 * time.Second) // the leader reports its voters every second
		group := old.n.Broker().State().Queue("/", old.name).Group
		for _, n := range c.Nodes {
			if count := n.Broker().Leaders().Replicas().VoterCount(n.Broker().State().ReplicaGroup(group)); count != 3 {
				t.Errorf("%s counts %d voters", n.Name, count)
			}
		}
		v := newVictim(t, c, old.n, "new", "quorum", 1)
		if got := v.n.Broker().State().Queue("/", v.name).Group; got != group {
			t.Errorf("the new queue is in group %d, and the old one in %d", got, group)
		}
	})
}
