package failover

import (
	"fmt"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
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

func (v *victim) group() *meta.ReplicaGroup {
	s := v.n.Broker().State()
	return s.ReplicaGroup(s.Queue("/", v.name).Group)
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
				var old []*victim
				for _, n := range c.Nodes[:test.queues] {
					v := newVictim(t, c, n, "old on "+n.Name, "quorum", 6)
					v.n = first
					old = append(old, v)
				}
				for _, n := range c.Nodes[1:] {
					must(n.Admin().LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}))
					n.Kill()
				}
				added := grow(c, 2)
				for _, v := range old {
					v.soon("3 members led by "+first.Name, func() string {
						return fmt.Sprintf("%d members led by %s", len(v.group().Members), first.Broker().Cluster().NodeName(v.group().Preferred))
					})
				}
				v := newVictim(t, c, first, "new", "quorum", 2)
				for _, v := range old {
					if n := v.voters(); n != 1 {
						t.Fatalf("%s has %d voters already", v.name, n)
					}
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
		group := old.group()
		for _, n := range c.Nodes {
			if count := n.Broker().Leaders().Replicas().VoterCount(group); count != 3 {
				t.Errorf("%s counts %d voters", n.Name, count)
			}
		}
		v := newVictim(t, c, old.n, "new", "quorum", 1)
		if got := v.group().ID; got != group.ID {
			t.Errorf("the new queue is in group %d, and the old one in %d", got, group.ID)
		}
	})
}
