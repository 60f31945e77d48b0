package node_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// operator is an administrator's connection to a node.
func operator(n *Node) grpc.ClientConnInterface {
	return n.Admin().As(guestOf(n), "test")
}

// drainWithin drains a node as an operator does, who waits for the majorities for as long as wait.
func drainWithin(t *testing.T, n *Node, wait time.Duration, force bool) error {
	steps, err := adminv1.NewNodeServiceClient(operator(n)).DrainNode(t.Context(), &adminv1.DrainNodeRequest{Wait: durationpb.New(wait), Force: force})
	for err == nil {
		_, err = steps.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// TestDrainsTakeTurns drains two of three nodes at once. The second waits until the first is back.
func TestDrainsTakeTurns(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		drained := make(chan int, 2)
		for i, n := range q.nodes()[:2] {
			go func() {
				if err := drainWithin(t, n, 2*patience, false); err != nil {
					t.Errorf("node %d: %v", i, err)
				}
				drained <- i
			}()
		}
		first := <-drained
		q.stop(first)
		if err := drainWithin(t, q.node(2), 0, false); status.Code(err) != codes.Aborted || !strings.Contains(err.Error(), "1 of 3 voters") {
			t.Errorf("drain while a node is down: %v", err)
		}
		for _, i := range []int{1 - first, 2} {
			if q.node(i).Server().Refusing() {
				t.Errorf("node %d is out of service while node %d is down", i, first)
			}
		}
		q.start(first)
		<-drained
		if err := drainWithin(t, q.node(2), 0, true); !q.node(2).Server().Refusing() {
			t.Errorf("drain by force: %v", err)
		}
	})
}

// TestRemovalOfNeededVoter removes one of the two voters of a queue. That takes force, and then
// all nodes report the queue, although they reach all members that the metadata names.
func TestRemovalOfNeededVoter(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		if changed := q.change(0, 2, true); len(changed) != 1 || changed[0].Err != nil {
			t.Fatalf("changed: %+v", changed)
		}
		q.wait("node 2 has no copy", 0, "0 1")
		testwait.Until(t, "node 2 to have dropped its copy", func() bool { return q.shown(2) == "" })
		if err := drainWithin(t, q.node(1), patience, false); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("drain of one of two members: %v", err)
		}
		gone := q.id(1)
		q.stop(1)
		testwait.Until(t, "loss of the node", func() bool { return !q.node(2).Broker().Cluster().Reachable(gone) })
		client := adminv1.NewClusterServiceClient(operator(q.node(2)))
		_, err := client.RemoveNode(t.Context(), &adminv1.RemoveNodeRequest{Node: "n1"})
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "'q' in vhost '/'") {
			t.Fatalf("removal without force: %v", err)
		}
		if _, err := client.RemoveNode(t.Context(), &adminv1.RemoveNodeRequest{Node: "n1", Force: true}); err != nil {
			t.Fatal(err)
		}
		for _, n := range []*Node{q.node(0), q.node(2)} {
			doctor := adminv1.NewDiagnosticServiceClient(operator(n))
			testwait.Until(t, "doctor, health and the metric to report the queue", func() bool {
				found, _ := doctor.Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"quorum_majority"}})
				health, _ := doctor.CheckHealth(t.Context(), &adminv1.CheckHealthRequest{})
				return strings.Contains(found.String(), "queues recover") && strings.Contains(health.String(), "1 quorum queues") &&
					n.Snapshot().WithoutMajority == 1 && n.Broker().Leaders().Replicas().Quorum(q.def()).Leaderless
			})
		}
	})
}

// TestLeaveDownToOne has two of three nodes leave at once.
func TestLeaveDownToOne(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch := q.channel(t, 2)
		ch.send("", "q", nil, "before")
		left := make(chan error, 2)
		for _, n := range q.nodes()[:2] {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
				defer cancel()
				_, err := adminv1.NewClusterServiceClient(operator(n)).LeaveCluster(ctx, &adminv1.LeaveClusterRequest{})
				left <- err
			}()
		}
		if err := errors.Join(<-left, <-left); err != nil {
			t.Fatal(err)
		}
		q.stop(0)
		q.stop(1)
		ch.declare("more", nil)
		ch.send("", "q", nil, "after")
		if got := strings.Join(bodies(take(t, ch.consume("q", "c"), 2)), " "); got != "before after" {
			t.Errorf("messages: %s", got)
		}
	})
}

// TestEmptyGroupIsDeleted deletes the only queue of one of two groups.
func TestEmptyGroupIsDeleted(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch := q.channel(t, 1)
		ch.declare("brief", amqp.Table{"x-queue-type": "quorum"})
		empty := q.state().Queue("/", "brief").Group
		_, err := ch.QueueDelete("brief", false, false, false)
		ch.must(err)
		_, err = q.node(0).Broker().Cluster().Propose(t.Context(), meta.DropReplicaGroup{ID: q.group}) // as if it came late
		ch.must(err)
		for _, n := range q.nodes() {
			testwait.Within(t, 2*patience, "one group to be left", func() bool {
				return n.Broker().State().ReplicaGroup(empty) == nil && n.Broker().Leaders().Replicas().Stats().Groups == 1
			})
		}
		ch.declare("brief", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "brief", nil, "m")
		ch.send("", "q", nil, "m")
	})
}
