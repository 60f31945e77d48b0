package protocolsuite

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var small = []byte("0123456789abcdef")

// Run checks one protocol. Each case gets a new server and an empty queue.
func Run(t *testing.T, d Driver) {
	shared := openNode(t, t.TempDir())
	for _, c := range []struct {
		name    string
		options frontend.Options
		run     func(n *Node, d Driver, queue string)
	}{
		{name: "idle memory", run: idleMemory},
		{name: "allocations", run: allocations},
		{name: "stats", run: stats},
		{name: "alarm", run: alarm},
		{name: "quotas", run: quotas},
		{name: "block-publish", run: blockPublish},
		{name: "drain", run: drain},
		{name: "shutdown", run: shutdown},
		{name: "user", run: user},
		{name: "external user", run: externalUser},
		{"TLS and certificates", frontend.Options{LoginDelay: time.Millisecond}, encrypted},
		{name: "fairness", run: fairness},
		{"limits", frontend.Options{MaxConnections: 2, MaxMessageSize: 100}, limits},
		{"acknowledgement timeout", frontend.Options{ConsumerTimeout: time.Millisecond}, ackTimeout},
		{name: "panic", run: panics},
		{name: "lease", run: lease},
		{name: "crashing consumer", run: crashingConsumer},
		{name: "delivery rate", run: deliveryRate},
		{"client that does not read", frontend.Options{OutboxBytes: 64 << 10}, notReading},
		{"large messages", tight(time.Hour), largeMessages},
		{"stopped halfway", tight(10 * time.Millisecond), stoppedHalfway},
		{"memory at a quota", tight(time.Hour), memoryAtQuota},
		{"memory at a full queue", tight(time.Hour), memoryAtQueue},
		{"unfinished handshakes", tight(time.Hour), unfinishedHandshakes},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, queue := shared.serve(t, c.options, d), c.name
			if d.Streams {
				for _, name := range []string{c.name, "nowhere"} { // every message needs a stream
					_, err := n.admin.CreateStream(name, nil)
					n.must(err)
				}
			} else {
				queue = n.declareFor(d, cluster.QueueSpec{Name: c.name})
			}
			c.run(n, d, queue)
		})
	}
}

// stats checks that operators see the connections and their messages under the protocol's names.
func stats(n *Node, d Driver, queue string) {
	n.must(n.dial(d, "guest").Publish(queue, small, 3))
	c := n.consumer(d, queue, 0)
	n.expect(c, small, 3)
	n.must(c.Settle(true))
	list := n.Server.Connections()
	if len(list) != 2 || list[0].Protocol.Title != d.Title || list[0].User != "guest" || list[0].Title() == list[1].Title() {
		n.t.Fatalf("connections %+v, want two of %s", list, d.Title)
	}
	testwait.Until(n.t, "all counted", func() bool {
		s := n.Server.ProtocolStats()[list[0].Protocol.Label]
		return s.Connections == 2 && s.Consumers == 1 && s.Messages[msgstat.Published] == 3 && s.Messages[msgstat.Confirmed] == 3 &&
			(s.Messages[msgstat.Delivered] == 3 && s.Messages[msgstat.Acknowledged] == 3 || d.Streams && s.Messages[msgstat.DeliveredNoAck] == 3)
	})
}

// alarm checks that an alarm stops publishers, but not consumers, and loses nothing.
func alarm(n *Node, d Driver, queue string) {
	p := n.dial(d, "guest")
	n.must(p.Publish(queue, small, 2))
	n.Server.Blocked("low on memory")
	done := make(chan error, 1)
	// The first message may get in: that is how the server learns that the client publishes.
	go func() { done <- errors.Join(p.Publish(queue, small, 1), p.Publish(queue, small, 1)) }()
	testwait.Until(n.t, "blocked", func() bool { return n.Server.Connections()[0].BlockedByNode })
	c := n.consumer(d, queue, 1)
	for range 2 {
		n.expect(c, small, 1)
		n.must(c.Settle(true))
	}
	if got := n.Server.Stats().Messages[msgstat.Published]; got > 3 {
		n.t.Errorf("%d messages accepted, want at most 3", got)
	}
	n.Server.Unblocked()
	n.must(<-done)
	for range 2 {
		n.expect(c, small, 1)
		n.must(c.Settle(true))
	}
}

// drain checks the steps of a drain: new connections are refused, open ones work until they are
// closed, and their deliveries are requeued.
func drain(n *Node, d Driver, queue string) {
	p, c := n.dial(d, "guest"), n.consumer(d, queue, 0)
	n.must(p.Publish(queue, small, 1))
	n.Server.Refuse(true)
	_, err := d.Dial(n, "guest")
	n.refused(err, "refused")
	n.must(p.Publish(queue, small, 1))
	n.expect(c, small, 2)
	n.Server.CloseConnections(errors.New("maintenance"), func(frontend.Connection) bool { return true })
	_, err = c.Receive()
	n.refused(err, "maintenance")
	n.Server.Refuse(false)
	if !n.expect(n.consumer(d, queue, 0), small, 2).Redelivered && !d.Streams && !d.Topics {
		n.t.Error("a requeued message is not marked as redelivered")
	}
}

// shutdown checks that clients learn the reason, even blocked ones, and that nothing stays held.
func shutdown(n *Node, d Driver, queue string) {
	p, c := n.dial(d, "guest"), n.consumer(d, queue, 0)
	n.must(p.Publish(queue, small, 1))
	n.expect(c, small, 1)
	n.Server.Blocked("low on disk")
	ended := make(chan error, 2)
	go func() {
		defer p.Close()
		ended <- errors.Join(p.Publish("nowhere", small, 1), p.Publish("nowhere", small, 1))
	}()
	go func() {
		defer c.Close()
		_, err := c.Receive()
		ended <- err
	}()
	testwait.Until(n.t, "blocked", func() bool {
		return slices.ContainsFunc(n.Server.Connections(), func(c frontend.Connection) bool { return c.BlockedByNode })
	})
	n.must(n.Server.Shutdown(n.t.Context(), "upgrade"))
	n.refused(<-ended, "upgrade")
	n.refused(<-ended, "upgrade")
	if s, ready := n.Server.Stats(), n.ready(queue); s.Connections+s.Channels+s.Publishers != 0 || ready != 1 {
		n.t.Errorf("after the shutdown: %+v and %d ready messages, want nothing open and 1", s, ready)
	}
}

// user checks a user's permissions and connection limit, and that its connections end with it.
func user(n *Node, d Driver, queue string) {
	n.addUser("reader", "^mqtt-shared-") // a shared subscription binds its queue
	c := n.dial(d, "reader")
	n.must(c.Consume(queue, 0))
	n.refused(n.dial(d, "reader").Publish(queue, small, 1), "refused for user 'reader'")
	n.must(n.Broker.Admin().SetUserLimits(n.t.Context(), "reader", cluster.Limits{cluster.MaxConnections: 1}))
	_, err := d.Dial(n, "reader")
	n.refused(err, "connection limit")
	n.must(n.Broker.Admin().DeleteUser(n.t.Context(), "reader"))
	_, err = c.Receive()
	n.refused(err, "user 'reader' is deleted")
}

// limits checks the node's limits on connections and on the size of a message.
func limits(n *Node, d Driver, queue string) {
	first, p := n.dial(d, "guest"), n.dial(d, "guest")
	_, err := d.Dial(n, "guest")
	n.refused(err, "node connection limit (2) is reached")
	first.Close()
	testwait.Until(n.t, "closed", func() bool { return n.Server.Stats().ConnectionsClosed == 1 })
	n.dial(d, "guest")
	n.must(p.Publish(queue, make([]byte, 100), 1))
	n.refused(p.Publish(queue, make([]byte, 101), 1), "larger than configured max size 100")
	if got := n.ready(queue); got != 1 {
		n.t.Errorf("%d messages in the queue, want 1", got)
	}
}

// ackTimeout checks that a consumer that never acknowledges loses its deliveries.
func ackTimeout(n *Node, d Driver, queue string) {
	if d.Streams {
		n.t.Skip("the protocol has no acknowledgements")
	}
	c := n.consumer(d, queue, 0)
	n.must(n.dial(d, "guest").Publish(queue, small, 1))
	_, err := c.Receive()
	if err == nil {
		_, err = c.Receive()
	}
	n.refused(err, "timed out")
	testwait.Until(n.t, "requeued", func() bool { return n.ready(queue) == 1 })
}

// notReading checks that the backlog of a stalled consumer stays in its queue, where other
// consumers can get it, and that the consumer continues when it reads again.
func notReading(n *Node, d Driver, queue string) {
	const count = 2000 // of 16 KiB: far more than the buffers of two sockets hold
	body := make([]byte, 16<<10)
	stalled := n.consumer(d, queue, 0)
	n.must(n.dial(d, "guest").Publish(queue, body, count))
	if got := n.ready(queue); got < count/2 {
		n.t.Fatalf("only %d of %d messages are left in the queue", got, count)
	}
	if got := n.Server.Stats().Messages[msgstat.DeliveredNoAck]; got > count/2 {
		n.t.Fatalf("%d of %d messages were taken from the stream", got, count)
	}
	n.expect(n.consumer(d, queue, 10), body, 10)
	n.expect(stalled, body, count-10)
}

// fairness checks that consumers take turns at a queue while another connection floods the node.
func fairness(n *Node, d Driver, queue string) {
	flooder, p := n.dial(d, "guest"), n.dial(d, "guest")
	consumers := []Client{n.consumer(d, queue, 0), n.consumer(d, queue, 0)}
	var stop atomic.Bool
	var flood sync.WaitGroup
	defer flood.Wait()
	defer stop.Store(true)
	flood.Go(func() {
		for !stop.Load() {
			if err := flooder.Publish("nowhere", small, 1000); err != nil {
				n.t.Error(err)
				return
			}
		}
	})
	testwait.Until(n.t, "flooded", func() bool { return n.Server.Stats().Messages[msgstat.Published] > 0 })
	for range 20 {
		n.must(p.Publish(queue, small, 1))
	}
	for _, c := range consumers {
		n.expect(c, small, 10)
	}
}

// allocations checks that the way from publisher to acknowledgement allocates per batch only.
func allocations(n *Node, d Driver, queue string) {
	const batch = 2000
	p, c := n.dial(d, "guest"), n.consumer(d, queue, 0)
	perBatch := testing.AllocsPerRun(10, func() {
		n.must(p.Publish(queue, small, batch))
		n.expect(c, small, batch)
		n.must(c.Settle(true))
	})
	if perBatch > batch/4 {
		n.t.Errorf("%.0f allocations for %d messages", perBatch, batch)
	}
}

// idleMemory checks that a connection holds no read or write buffer once it is idle.
func idleMemory(n *Node, d Driver, _ string) {
	const connections, limit = 200, transport.SmallInput / 2 // bytes each, the client's included
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC() // twice, to empty the pools
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	for range connections {
		n.must(n.dial(d, "guest").Publish("nowhere", small, 1))
	}
	// A connection may still be at work when its client has the confirm.
	testwait.Until(n.t, "idle connections to give up their buffers", func() bool {
		return !socket.Usable || (heap()-before)/connections <= limit
	})
}
