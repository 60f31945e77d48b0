package node_test

import (
	"errors"
	"os"
	"testing"

	"github.com/brokerd/brokerd/internal/raftfence"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestForgottenConfirms deletes the logs of quorum queues of one of the two members that have a
// message, and starts it with the one that lacks it. They must not elect a leader without the
// other, which has the message still.
func TestForgottenConfirms(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		q.stop(1)
		q.channel(t, 0).send("", "q", nil, "a hat")
		q.stop(2)
		q.stop(0)
		if err := os.RemoveAll(ReplicasDir(q.Nodes[2].Config.DataDir)); err != nil {
			t.Fatal(err)
		}
		q.startBoth(1, 2)
		replicas := q.node(2).Broker().Leaders().Replicas()
		testwait.Until(t, "word of the loss, or a leader", func() bool { return len(replicas.Faults()) > 0 || replicas.Leader(q.group) != "" })
		if err := replicas.Faults()[q.group]; !errors.Is(err, raftfence.ErrSurveying) {
			t.Errorf("the fault is %v", err)
		}
		q.start(0)
		q.AwaitLinks()
		testwait.Until(t, "leader", func() bool { return replicas.Leader(q.group) != "" })
		if d, ok, err := q.channel(t, 2).Get("q", true); err != nil || !ok || string(d.Body) != "a hat" {
			t.Errorf("the queue has %q, %v, %v", d.Body, ok, err)
		}
		q.wait("all are level", 0, "0 1 2")
	})
}
