package node_test

import (
	"testing"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestStartingNodeSaysWhatItWaitsFor(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.stopAll()
		startUntil(t, c.New(), "it tries to join its cluster")
		startUntil(t, c.Nodes[0], "n2 at "+c.Nodes[2].Config.Cluster.Listen)
		if _, err := c.Nodes[0].Admin().ListNodes(t.Context(), &adminv1.ListNodesRequest{}); err == nil {
			t.Error("the node lists itself, so ping succeeds before it serves")
		}
	})
}

func TestJoinWithNameThatOthersCannotResolve(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		orPanic(c.Add())
		orPanic(c.Add(func(cfg *config.Config) { cfg.Cluster.Advertise = "unknown.invalid" }))
		c.AwaitLinks()
		noError(t, c.Nodes[0].Stop())
		noError(t, c.Nodes[0].Start())
		c.AwaitLinks()
	})
}

func TestDeclareWaitsForTheElection(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		q.channel(t, 0).send("", "q", nil, "a hat")
		for i := range q.Nodes {
			q.stopAll()
			noError(t, q.StartAll())
			if got := orPanic(q.channel(t, i).QueueDeclare("q", true, false, false, false, nil)); got.Messages != 1 {
				t.Errorf("after a restart, node %d reports %d messages, want 1", i, got.Messages)
			}
		}
	})
}
