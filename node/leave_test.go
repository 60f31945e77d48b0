package node_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestLeave checks that a node cannot leave while no other node can take its queue, and that it
// hands over all messages once one can.
func TestLeave(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 2)
		ch.declare("orders", nil)
		ch.send("", "orders", nil, "a hat")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, n := range c.nodes()[:2] {
			if err := n.Broker().Leaders().DrainInPlace(ctx); err != nil {
				t.Log("drain:", err) // the leadership of the metadata may have nowhere to go
			}
		}
		leaving := c.node(2)
		testwait.Until(t, "word of the drains", func() bool {
			s := leaving.Broker().State()
			return s.Node(c.node(0).Broker().NodeID()).Draining && s.Node(c.node(1).Broker().NodeID()).Draining
		})
		if _, err := leaving.Broker().Leaders().Leave(ctx, false); !errors.Is(err, leadership.ErrCannotMove) {
			t.Errorf("nobody can take the queue: %v", err)
		}
		if leaving.Server().Refusing() || leaving.Broker().State().Node(leaving.Broker().NodeID()).Draining {
			t.Error("the node stays, but it is out of service")
		}
		if err := c.node(0).Broker().Leaders().Resume(ctx); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "word of the end of the drain", func() bool { return !leaving.Broker().State().Node(c.node(0).Broker().NodeID()).Draining })
		if moved, err := leaving.Broker().Leaders().Leave(ctx, false); err != nil || moved != 1 {
			t.Fatalf("%d queues moved, %v", moved, err)
		}
		testwait.Until(t, "the end of the node that left", func() bool { return !c.Nodes[2].Running() })
		if err := c.Nodes[2].Failure(); err != nil {
			t.Errorf("the node that left is to end with %v", err)
		}
		c.stop(2)
		if d, ok, err := c.channel(t, 0).Get("orders", true); !ok || err != nil || string(d.Body) != "a hat" {
			t.Errorf("the message: %q %v %v", d.Body, ok, err)
		}
		if n := c.state().Node(leaving.Broker().NodeID()); n != nil {
			t.Errorf("still known: %+v", n)
		}
		if err := c.Nodes[2].Start(); !errors.Is(err, membership.ErrRemoved) {
			t.Errorf("started again with its data, it gets %v, want ErrRemoved", err)
		}
	})
}

// TestLeaveForced has a node leave with force while the only one that could take its queue cannot
// be reached. That loses nothing: the node stays if it lasts, and hands the queue over if it
// passes. Once nobody can take the queue, it goes with the node.
func TestLeaveForced(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, func(cfg *config.Config) { cfg.Cluster.NodeTimeout = time.Minute })
		ch := c.channel(t, 2)
		ch.declare("orders", nil)
		ch.send("", "orders", nil, "a hat")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.node(0).Broker().Leaders().DrainInPlace(ctx); err != nil {
			t.Log("drain:", err)
		}
		// The drain has passed the leadership of the metadata on. With it on either end of the link
		// that is cut, an election could use up the short time that the first attempt gets.
		c.lead(0)
		leaving, heir := c.node(2), c.id(1)
		cut := func() {
			c.Firewall(c.Nodes[1])
			testwait.Until(t, "loss of the link", func() bool { return !leaving.Broker().Cluster().Reachable(heir) })
		}

		cut()
		short, end := context.WithTimeout(ctx, 5*time.Second)
		defer end()
		_, err := leaving.Broker().Leaders().Leave(short, true)
		if !errors.Is(err, leadership.ErrCannotMove) || !strings.Contains(err.Error(), "queue 'orders' in vhost '/'") ||
			!strings.Contains(err.Error(), "n1 cannot be reached") {
			t.Fatalf("another node could take the queue: %v", err)
		}
		if leaving.Server().Refusing() || leaving.Broker().State().Node(leaving.Broker().NodeID()).Draining {
			t.Error("the node stays, but it is out of service")
		}

		type answer struct {
			moved int
			err   error
		}
		answers := make(chan answer, 1)
		go func() {
			moved, err := leaving.Broker().Leaders().Leave(ctx, true)
			answers <- answer{moved, err}
		}()
		testwait.Until(t, "drain", func() bool { return c.node(0).Broker().State().Node(leaving.Broker().NodeID()).Draining })
		c.Heal()
		if a := <-answers; a.err != nil || a.moved != 1 {
			t.Fatalf("%d queues moved, %v", a.moved, a.err)
		}
		c.stop(2)
		if d, ok, err := c.channel(t, 1).Get("orders", false); !ok || err != nil || string(d.Body) != "a hat" {
			t.Errorf("the message: %q %v %v", d.Body, ok, err)
		}

		if moved, err := c.node(1).Broker().Leaders().Leave(ctx, false); !errors.Is(err, leadership.ErrCannotMove) || moved != 0 {
			t.Errorf("nobody can take the queue: %d queues moved, %v", moved, err)
		}
		if moved, err := c.node(1).Broker().Leaders().Leave(ctx, true); err != nil || moved != 0 {
			t.Errorf("nobody can take the queue, which may go: %d queues moved, %v", moved, err)
		}
		if q := c.state().Queue("/", "orders"); q != nil {
			t.Errorf("the queue of the node that left: %+v", q)
		}
	})
}

// TestRemovalCutOff removes a node as one does that dies half way: nobody counts on its vote for
// long.
func TestRemovalCutOff(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		gone := c.id(2)
		c.stop(2)
		if _, err := c.node(0).Broker().Meta().Propose(t.Context(), meta.RemoveNode{Node: gone, Force: true}); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "metadata group of two", func() bool {
			members, err := c.node(0).Broker().Meta().Members()
			return err == nil && len(members) == 2
		})
	})
}

// TestMinorityAdministration asks a node without a majority for work that may take any time: it
// says at once that it cannot.
func TestMinorityAdministration(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, func(cfg *config.Config) { cfg.Cluster.CommitTimeout = time.Second })
		c.channel(t, 2).declare("orders", nil)
		lost := c.id(2)
		testwait.Until(t, "queue", func() bool { return c.node(0).Broker().State().Queue("/", "orders") != nil })
		c.stop(2)
		b := c.node(0).Broker()
		testwait.Until(t, "loss of the node", func() bool { return !b.Cluster().Reachable(lost) })
		if err := b.Cluster().RemoveNode(t.Context(), "n2", false); !errors.Is(err, meta.ErrNodeInUse) || !strings.Contains(err.Error(), `"n2" leads 1; start the node again`) {
			t.Errorf("removal of a node with a queue: %v", err)
		}
		c.stop(1)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if err := b.Leaders().MoveQueue(ctx, "/", "orders", "n0"); !errors.Is(err, meta.ErrTimeout) || ctx.Err() != nil {
			t.Errorf("move: %v", err)
		}
		if err := b.Leaders().Rebalance(ctx, leadership.RebalanceFilter{}, nil); !errors.Is(err, meta.ErrTimeout) || ctx.Err() != nil {
			t.Errorf("rebalance: %v", err)
		}
	})
}
