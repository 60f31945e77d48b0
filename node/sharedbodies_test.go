package node_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// fannedOut is a fanout exchange with queues that node 0 leads, and the messages for it.
type fannedOut struct {
	*three
	queues, bodies []string
}

func (c *three) fanOut(kind string, queues, messages, size int) *fannedOut {
	f, ch := &fannedOut{three: c}, c.channel(c.t, 0)
	ch.exchange("all", "fanout", nil)
	for i := range queues {
		name := fmt.Sprint("q", i)
		ch.declare(name, amqp.Table{"x-queue-type": kind, "x-queue-leader-locator": "client-local"})
		ch.bind(name, "", "all")
		f.queues = append(f.queues, name)
	}
	for i := range messages {
		var body strings.Builder
		for body.Len() < size {
			fmt.Fprintf(&body, "%512d%512d", i, body.Len())
		}
		f.bodies = append(f.bodies, body.String())
	}
	return f
}

func (f *fannedOut) publish(node int) { f.channel(f.t, node).send("all", "", nil, f.bodies...) }

// receive compares the messages of all queues with those that were published.
func (f *fannedOut) receive(node int) {
	ch := f.channel(f.t, node)
	for _, name := range f.queues {
		deliveries := ch.consume(name, name)
		for i, want := range f.bodies {
			if d := <-deliveries; string(d.Body) != want {
				f.t.Fatalf("message %d of %s has another body, of %d bytes", i, name, len(d.Body))
			}
		}
	}
}

// wantOnce checks that the bodies cross the link between the nodes 0 and 1 once during step.
func (f *fannedOut) wantOnce(what string, step func()) {
	before := f.Carried(f.Nodes[0], f.Nodes[1])
	step()
	bytes := f.Carried(f.Nodes[0], f.Nodes[1]) - before
	if copies := bytes / (len(f.bodies) * len(f.bodies[0])); copies != 1 {
		f.t.Errorf("%s: each body has crossed the link %d times, want once (%d bytes)", what, copies, bytes)
	}
}

func (f *fannedOut) move() {
	for _, name := range f.queues {
		if err := f.node(0).Broker().Leaders().MoveQueue(f.t.Context(), "/", name, f.id(1)); err != nil {
			f.t.Fatal(err)
		}
	}
}

// receiveFromFollower makes node 1 the only running one that has the messages, and receives them.
func (f *fannedOut) receiveFromFollower() {
	f.Nodes[0].Kill()
	f.start(2)
	f.receive(1)
}

func TestSharedBodyCrossesEachLinkOnce(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, c := range map[string]struct{ messages, size int }{"in blocks": {24, 8 << 10}, "in parts": {1, 600 << 10}} {
		onThree(t, "replication "+name, func(cluster *three, _ *testing.T) {
			f := cluster.fanOut("quorum", 12, c.messages, c.size)
			f.Nodes[2].Kill()
			f.wantOnce("replication", func() { f.publish(0) })
			f.receiveFromFollower()
		})
	}
	for name, c := range map[string]struct{ messages, size int }{"in blocks": {24, 8 << 10}, "as tails": {6, 40 << 10}} {
		onThree(t, "classic queues "+name, func(cluster *three, _ *testing.T) {
			f := cluster.fanOut("classic", 4, c.messages, c.size)
			f.wantOnce("forwarding", func() { f.publish(1) })
			f.wantOnce("deliveries", func() { f.receive(1) })
		})
	}
	onThree(t, "moves", func(cluster *three, _ *testing.T) {
		f := cluster.fanOut("classic", 3, 6, 40<<10)
		f.publish(0)
		f.wantOnce("moves", f.move)
		f.wantOnce("deliveries from the disk", func() { f.receive(0) })
	})
	onThree(t, "moves of a long backlog", func(cluster *three, t *testing.T) {
		testwait.Long(t)
		f := cluster.fanOut("classic", 3, 2, 9<<20)
		f.publish(0)
		f.wantOnce("moves", f.move)
		f.receive(1)
	})
}

// TestRememberedBodiesFitASmallNode fans bodies out over all links of nodes in containers of 128 MiB.
// It sleeps on fake time.
func TestRememberedBodiesFitASmallNode(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const limit = 77 << 20
		c := newThree(t, func(cfg *config.Config) { cfg.Memory.Limit = limit })
		f := c.fanOut("quorum", 3, 120, 60_000)
		var publishers []*channel
		for i, name := range f.queues {
			publishers = append(publishers, c.channel(t, i))
			c.channel(t, i).handleEach(name, name, 5, ackEvery(1))
		}
		remembered := func() (most int64) {
			for _, n := range c.nodes() {
				b := n.Server().Budget()
				most = max(most, b.Used(budget.SentBodies)+b.Used(budget.ReceivedBodies))
			}
			return most
		}
		var most int64
		for i, body := range f.bodies {
			publishers[i%3].send("all", "", nil, body)
			most = max(most, remembered())
		}
		// Each of the three nodes may spend its share on one of them, and a connection its last frame.
		if want := int64(3*limit/32 + 512<<10); most == 0 || most > want {
			t.Errorf("a node has remembered %d bytes, want up to %d", most, want)
		}
		c.resetLinks(1)
		time.Sleep(2 * bodypack.IdleTime)
		if left := remembered(); left != 0 {
			t.Errorf("an idle node remembers %d bytes", left)
		}
	})
}
