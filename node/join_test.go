package node_test

import (
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestJoinGivenUp has a node join that the others cannot reach, and give up. Another one with its
// name gets in: the cluster forgets the first.
func TestJoinGivenUp(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, func(cfg *config.Config) { cfg.Cluster.NodeTimeout = 200 * time.Millisecond })
		known := func() *meta.Node {
			n, _ := c.node(0).Broker().Cluster().FindNode("n3")
			return n
		}
		lost := c.New(func(cfg *config.Config) { cfg.Cluster.Advertise = "127.0.0.1:1" })
		ended := make(chan error, 1)
		go func() { ended <- lost.Start() }()
		testwait.Until(t, "a node that was let in", func() bool { return known() != nil })
		first := known()
		testmust.Succeed(t, lost.Stop())
		if err := <-ended; err == nil {
			t.Fatal("a node came that nobody can reach")
		}
		_, err := c.Add(func(cfg *config.Config) { cfg.Node.Name = lost.Name })
		testmust.Succeed(t, err)
		if now := known(); now == nil || now.Name == first.Name {
			t.Errorf("the node that gave up is %+v, the one that has its name now %+v", first, now)
		}
		testwait.Until(t, "four members", func() bool {
			members, err := c.node(0).Broker().Meta().Members()
			return err == nil && len(members) == 4
		})
	})
}

// TestJoinTwice asks a node that has had a quorum queue to join a cluster while it does so already.
// Both who ask get an answer.
func TestJoinTwice(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		cfg, log := c.New(func(cfg *config.Config) { cfg.Cluster.Join = nil }).Offline()
		n, err := Start(t.Context(), cfg, log)
		if err != nil {
			t.Fatal(err)
		}
		quorum := cluster.QueueSpec{Name: "q", Durable: true, Arguments: wire.Table{{Name: "x-queue-type", Value: wire.String("quorum")}}}
		if _, _, err := n.Broker().Admin().DeclareQueue(t.Context(), "/", quorum); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Broker().Admin().DeleteQueue(t.Context(), "/", "q", false, false); err != nil {
			t.Fatal(err)
		}
		ch := c.channel(t, 0)
		ch.declare("q", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "q", nil, "a hat")
		answers := make(chan error, 2)
		for range cap(answers) {
			go func() {
				_, err := n.Join(t.Context(), c.Nodes[0].Config.Cluster.Listen)
				answers <- err
			}()
		}
		next, err := n.Obey(t.Context(), <-n.Orders())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = next.Shutdown(t.Context()) }()
		first, second := <-answers, <-answers
		if first == nil {
			first, second = second, first
		}
		if !errors.Is(first, membership.ErrFormation) || second != nil {
			t.Errorf("the answers are %v and %v", first, second)
		}
		// The groups of both clusters have the same ids. The node has forgotten its own, or it would
		// say that it leads those of the others.
		time.Sleep(time.Second)
		if m, ok, err := c.channel(t, 0).Get("q", true); err != nil || !ok || string(m.Body) != "a hat" {
			t.Errorf("the queue has %q, %v, %v", m.Body, ok, err)
		}
		if id := next.Broker().NodeID(); c.node(0).Broker().Leaders().Replicas().Leader(1) == id {
			t.Error("the new member says that it leads a group of which it has no copy")
		}
	})
}
