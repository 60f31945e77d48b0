package node_test

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestDeclareWhileHomeRestarts shows what a client finds that recovers from the restart of a node
// at once, on another one: its queue.
func TestDeclareWhileHomeRestarts(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		for _, n := range c.Nodes {
			if n.Config.Cluster.NodeTimeout > patience {
				t.Fatal("the node timeout is longer than anybody waits")
			}
		}
		c.channel(t, 2).declare("orders", nil)
		home := c.node(2).Broker().NodeID()
		c.stop(2)
		testwait.Until(t, "loss of the node", func() bool { return !c.node(0).Broker().Cluster().Reachable(home) })
		ch := c.channel(t, 0)
		answers := make(chan error, 2)
		go func() {
			_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
			answers <- err
			_, err = ch.Consume("orders", "", true, false, false, false, nil)
			answers <- err
		}()
		c.start(2)
		for _, what := range []string{"declare", "consume"} {
			if err := <-answers; err != nil {
				t.Errorf("%s while the node of the queue restarts: %v", what, err)
			}
		}

		// Once a node counts as down, nobody waits for it, and what went with it can be declared anew.
		if _, err := c.channel(t, 2).QueueDeclare("replies", false, true, false, false, nil); err != nil {
			t.Fatal(err)
		}
		c.stop(2)
		testwait.Until(t, "loss of the node", func() bool { return !c.node(0).Broker().Cluster().Reachable(home) })
		if _, err := c.channel(t, 1).QueueDeclare("replies", false, true, false, false, nil); err != nil {
			t.Errorf("transient queue of a node that has gone: %v", err)
		}
		begin := time.Now()
		if _, err := c.channel(t, 0).QueueDeclare("orders", true, false, false, false, nil); err == nil {
			t.Error("the queue of a node that is down was declared")
		}
		if took, limit := time.Since(begin), c.Nodes[0].Config.Cluster.NodeTimeout; took > 3*limit {
			t.Errorf("refused after %s, want %s", took, limit)
		}
	})
}
