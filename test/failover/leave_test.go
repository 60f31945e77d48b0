package failover

import (
	"context"
	"testing"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// beginLeave lets n leave in the background. The channel receives the outcome.
func beginLeave(t *testing.T, n *testcluster.Node, force bool) <-chan error {
	left := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_, err := n.Admin().LeaveCluster(ctx, &adminv1.LeaveClusterRequest{Force: force})
		left <- err
	}()
	return left
}

// The drain that begins a leave finds no majority at first. It must take place all the same.
func TestLeaveDrainsOnceTheMajorityIsBack(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		leaving := c.Nodes[2]
		testmust.Succeed(t, declareHere(channelAt(c, leaving), "orders", "classic", 0))
		c.Isolate(leaving)
		left := beginLeave(t, leaving, true)
		time.Sleep(8 * time.Second) // on fake time; longer than the drain waits for its commit
		c.Heal()
		testmust.Succeed(t, <-left)
		if c.Nodes[0].Broker().State().Queue("/", "orders") == nil {
			t.Error("the queue has gone with the node")
		}
	})
}

// Changes do not wait for a removed node, so it must have no clients from then on, although its
// listeners were opened again after its drain.
func TestLeavingNodeHasNoClientsAtItsRemoval(t *testing.T) {
	withKept(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		heir := c.New()
		mend := startWithoutReplicas(t, heir) // holds the leave up after the drain
		id := v.n.Broker().NodeID()
		left := beginLeave(t, v.n, false)
		testwait.Until(t, "the drain", func() bool {
			return must(v.n.Admin().AdjustNode(t.Context(), &adminv1.AdjustNodeRequest{})).GetRefuseClients()
		})
		must(v.n.Admin().AdjustNode(t.Context(), &adminv1.AdjustNodeRequest{RefuseClients: new(false)}))
		conn := must(c.DialAMQP(v.n.URL()))
		defer conn.Close()
		for _, other := range c.Nodes {
			if other != v.n {
				c.Slow(v.n, other, 50*time.Millisecond) // leaves time between the removal and its answer
			}
		}
		mend()
		for heir.Broker().State().Node(id) != nil {
			select {
			case err := <-left:
				t.Fatalf("the leave has ended before the removal: %v", err)
			case <-time.After(time.Millisecond):
			}
		}
		if !conn.IsClosed() {
			t.Error("at its removal, the node has a client")
		}
		testmust.Succeed(t, <-left)
	})
}
