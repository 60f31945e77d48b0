package pubsub

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/routing"
)

var topics = Exchange{"/", "amq.topic"}

// rig is a cluster of hubs in a synctest bubble, joined by pipes.
type rig struct {
	*testing.T
	a, b, c *node

	mu    sync.Mutex
	nodes map[string]*node
	away  string // the node that is cut off
	wires []*wire
}

type node struct {
	*Hub
	rig *rig
	tap routing.Tap // guarded by rig.mu
}

// wire is the outlet's end of a pipe. While muted, it loses what is written.
type wire struct {
	net.Conn
	from, to string
	muted    atomic.Bool
	written  atomic.Int64
}

func (w *wire) Write(b []byte) (int, error) {
	if w.written.Add(int64(len(b))); w.muted.Load() {
		return len(b), nil
	}
	return w.Conn.Write(b)
}

func withRig(t *testing.T, test func(*rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, nodes: map[string]*node{}}
		r.a, r.b, r.c = r.start("a"), r.start("b"), r.start("c")
		test(r)
	})
}

func (r *rig) start(name string) *node {
	peers := slices.DeleteFunc([]string{"a", "b", "c"}, func(s string) bool { return s == name })
	n := &node{rig: r}
	n.Hub = New(Options{Node: name, NodeName: strings.ToUpper, Logger: slog.New(slog.DiscardHandler),
		Peers: func() []string { return peers },
		SetTap: func(_ Exchange, t routing.Tap) {
			r.mu.Lock()
			defer r.mu.Unlock()
			n.tap = t
		},
		Silent: func(to string) bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.away == name || r.away == to
		},
		Dial: func(_ context.Context, to string) (net.Conn, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.away == name || r.away == to || r.nodes[to] == nil {
				return nil, net.ErrClosed
			}
			near, far := net.Pipe()
			w := &wire{Conn: far, from: to, to: name}
			r.wires = append(r.wires, w)
			go r.nodes[to].Serve(name, w)
			return near, nil
		}})
	r.mu.Lock()
	r.nodes[name] = n
	r.mu.Unlock()
	r.Cleanup(func() { n.Close(context.Background()) })
	n.Start(context.Background(), peers)
	return n
}

// isolate cuts a node off, or heals the partition if name is empty.
func (r *rig) isolate(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.away = name
	for _, w := range r.wires {
		if w.from == name || w.to == name {
			w.muted.Store(true)
		}
	}
}

func pass(d time.Duration) {
	time.Sleep(d) // advances the bubble's clock
	synctest.Wait()
}

// sent is a published message, and the budget of its publisher.
type sent struct {
	targets   int
	confirmed atomic.Bool
	inFlight  atomic.Int64
}

func (s *sent) Done(n int) { s.inFlight.Add(int64(-n)) }
func (*sent) Behind(bool)  {}

// done reports whether the publisher has its confirm and its budget back.
func (s *sent) done() bool {
	synctest.Wait()
	return s.confirmed.Load() && s.inFlight.Load() == 0
}

func record(topic string, qos uint8, body string) *block.Record {
	var r block.Record
	new(convert.TopicRules).FromMQTT(nil, &wiremqtt.Message{Topic: []byte(topic), QoS: qos, Payload: []byte(body)}, 1, &r)
	return &r
}

func (n *node) publish(topic string, qos uint8, body string) *sent {
	return n.publishAll(record(topic, qos, body))
}

// publishAll sends one block along the route of its first record.
func (n *node) publishAll(records ...*block.Record) *sent {
	n.rig.mu.Lock()
	t := n.tap
	n.rig.mu.Unlock()
	s := new(sent)
	batch := &queue.Batch{Complete: func(*queue.Batch) { s.confirmed.Store(true) }}
	batch.Add()
	defer batch.Done()
	if t == nil {
		return s
	}
	for _, to := range t.Match(nil, &exchange.Message{Key: records[0].RoutingKey, Envelope: records[0].Envelope}) {
		p := &queue.Publication{Batch: batch, Flow: s}
		for _, r := range records {
			p.Block.Append(r)
		}
		s.targets++
		s.inFlight.Add(int64(p.Block.Size()))
		batch.Add()
		to.(*routing.Queue).Handle.Publish(p)
	}
	return s
}

// client is a Receiver that notes the first word of each body.
type client struct {
	*Subscriber
	t *testing.T

	mu     sync.Mutex
	room   int // negative for no limit
	got    []string
	reason error
}

func (n *node) subscribe(reliable bool, filters ...string) *client {
	c := &client{t: n.rig.T, room: -1}
	c.Subscriber = n.NewSubscriber(topics, c)
	for _, f := range filters {
		if err := c.Subscribe([]Filter{{f, reliable}}, nil); err != nil {
			c.t.Error(err)
		}
	}
	return c
}

func (c *client) Deliver(records, tail []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(records) > 0 && c.room != 0; c.room-- {
		var r block.Record
		n, err := block.Parse(records, tail, &r)
		if err != nil {
			c.t.Error(err)
			return nil
		}
		word, _, _ := strings.Cut(string(r.Body), " ")
		c.got, records = append(c.got, word), records[min(n, len(records)):]
	}
	return records
}

func (*client) Flush() {}

func (c *client) End(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reason = reason
}

func (c *client) allow(n int) {
	c.mu.Lock()
	c.room = n
	c.mu.Unlock()
	c.Wake()
}

// take returns what has arrived since the last call, and the reason for the end, if any.
func (c *client) take() (got []string, reason error) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	got, c.got = c.got, nil
	return got, c.reason
}

func (c *client) expect(want ...string) {
	c.t.Helper()
	if got, err := c.take(); !slices.Equal(got, want) || err != nil {
		c.t.Fatalf("got %q and the end %v, want %q", got, err, want)
	}
}
