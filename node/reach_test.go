package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestLeaderNobodyReaches has the leader of the metadata reach the others, but not the other way
// round, as behind a firewall. They must be able to change the metadata.
func TestLeaderNobodyReaches(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.lead(0)
		c.Firewall(c.Nodes[0])
		for i := 1; i < 3; i++ {
			testwait.Until(t, "change by a node that does not reach the leader", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := c.node(i).Broker().Meta().Propose(ctx, meta.PutVHost{VHost: meta.VHost{Name: c.Nodes[i].Config.Node.Name}})
				return err == nil
			})
		}
		c.Heal()
		c.AwaitLinks()
	})
}

// TestLeaderShortOfDisk has the metadata led by a node whose disk is nearly full: another one takes
// over before nothing can be changed.
func TestLeaderShortOfDisk(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.lead(0)
		c.node(1).Broker().Cluster().SetAlarms([]string{"disk"})
		c.node(0).Broker().Cluster().SetAlarms([]string{"disk"})
		testwait.Until(t, "the node with room leads the metadata", c.node(2).Broker().Meta().IsLeader)
	})
}

// lead has node i lead the metadata.
func (c *three) lead(i int) {
	c.t.Helper()
	testwait.Until(c.t, "leadership of the metadata", func() bool {
		for _, n := range c.nodes() {
			if g := n.Broker().Meta(); g.IsLeader() {
				if n == c.node(i) {
					return true
				}
				ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
				defer cancel()
				_ = g.TransferLeadership(ctx, c.id(i))
			}
		}
		return false
	})
}
