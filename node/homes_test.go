package node_test

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestDrainingNodeTakesNoQueues(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 2)
		c.commit(meta.SetDraining{Node: c.id(2), Draining: true}) // the mark precedes the end of the clients
		ch.declare("jobs", nil)
		ch.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "direct"})
		ch.declare("safe", amqp.Table{"x-queue-type": "quorum"})
		s := c.state()
		if n := s.AllQueuesLedBy(c.id(2)) + s.QueuesPreferring(c.id(2)); n != 0 {
			t.Errorf("the draining node has got %d queues", n)
		}
		orPanic(ch.QueueDeclare("own", false, false, true, false, nil))
		if c.leader("own") != 2 {
			t.Error("an exclusive queue is not on the node of its connection")
		}
		named := &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: "/", Name: "named", Durable: true, Leader: "n2"}}
		_, err := c.Nodes[0].Admin().DeclareQueue(t.Context(), named)
		c.failsWith(err, "is being drained")

		c.commit(meta.SetDraining{Node: c.id(0), Draining: true})
		c.commit(meta.SetDraining{Node: c.id(1), Draining: true})
		ch.declare("last", nil)
		if c.leader("last") != 2 {
			t.Error("a queue that no other node takes is not on the node of its client")
		}
	})
}

func TestQueueWithoutHome(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, testcluster.UpgradedFrom(t, meta.Release07))
		late := func(name string) meta.Command {
			return meta.DeclareQueue{Queue: meta.Queue{VHost: "/", Name: name, Type: meta.TypeClassic, Durable: true, Leader: "gone"}}
		}
		c.commit(late("plain"))
		c.commit(late("if empty"))
		ch := c.channel(t, 1)
		orPanic(ch.QueueDelete("plain", false, false, false))
		orPanic(ch.QueueDelete("if empty", true, true, false))
		if n := c.state().NumQueues(); n != 0 {
			t.Errorf("%d queues are left", n)
		}
		ch.declare("plain", nil)

		noError(t, c.Nodes[0].FinishUpgrade(false))
		if _, err := c.node(0).Broker().Cluster().Propose(t.Context(), late("another")); !errors.Is(err, meta.ErrNoNode) {
			t.Errorf("after the upgrade, a queue without a home gets %v", err)
		}
	})
}
