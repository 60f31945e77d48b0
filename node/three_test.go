package node_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// three is a cluster whose nodes n0 to n2 are known by their numbers. Its methods fail the test.
type three struct {
	*testcluster.Cluster
	t testing.TB
}

const patience = testwait.Patience

func newThree(t testing.TB, edit ...func(*config.Config)) *three {
	t.Helper()
	next := 0
	return &three{testcluster.Start(t, 3, func(cfg *config.Config) {
		cfg.Node.Name, cfg.Cluster.CommitTimeout = fmt.Sprint("n", next), 5*time.Second
		next++
		for _, e := range edit {
			e(cfg)
		}
	}), t}
}

// onThree runs a parallel subtest on fake time, with a cluster of its own.
func onThree(t *testing.T, name string, test func(*three, *testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		testcluster.Run(t, func(t *testing.T) { test(newThree(t), t) })
	})
}

// node returns node i, or nil while it is down.
func (c *three) node(i int) *Node { return c.Nodes[i].Node() }

func (c *three) nodes() []*Node { return []*Node{c.node(0), c.node(1), c.node(2)} }

func (c *three) addr(i int) string { return c.Nodes[i].AMQP() }

func (c *three) start(i int) {
	c.t.Helper()
	testmust.Succeed(c.t, c.StartAll(c.Nodes[i]))
}

// startBoth starts two nodes that need each other for a majority.
func (c *three) startBoth(i, k int) {
	c.t.Helper()
	testmust.Succeed(c.t, c.StartAll(c.Nodes[i], c.Nodes[k]))
}

func (c *three) stop(i int) {
	c.t.Helper()
	if err := c.Nodes[i].Stop(); err != nil {
		c.t.Errorf("node %d: %v", i, err)
	}
}

// stopAll stops the nodes together. The last ones have no majority to take leave of.
func (c *three) stopAll() {
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() { _ = n.Stop() })
	}
	wg.Wait()
}

// resetLinks breaks the connections between node i and the others.
func (c *three) resetLinks(i int) {
	c.Reset(c.Nodes[i], c.Nodes[(i+1)%3])
	c.Reset(c.Nodes[i], c.Nodes[(i+2)%3])
}

// id returns the id of node i.
func (c *three) id(i int) string { return c.node(i).Broker().NodeID() }

// dial opens a connection to node i.
func (c *three) dial(t testing.TB, i int) *amqp.Connection {
	t.Helper()
	conn, err := c.DialAMQP("amqp://guest:guest@" + c.addr(i) + "/")
	if err != nil {
		t.Fatalf("node %d: %v", i, err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// state returns the metadata of the node that has the latest, which no answered change is missing
// from. Others may lag behind.
func (c *three) state() (latest *meta.State) {
	for _, n := range c.nodes() {
		if n == nil {
			continue
		}
		if s := n.Broker().State(); latest == nil || s.Index() > latest.Index() {
			latest = s
		}
	}
	return latest
}

// leader returns the node that leads a queue, -1 if that is down.
func (c *three) leader(queue string) int {
	id := c.state().Queue("/", queue).Leader
	for i, n := range c.nodes() {
		if n != nil && n.Broker().NodeID() == id {
			return i
		}
	}
	return -1
}

// move has any node move a queue to node to.
func (c *three) move(by int, queue string, to int, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return c.node(by).Broker().Leaders().MoveQueue(ctx, "/", queue, fmt.Sprintf("n%d", to))
}

// channel opens a channel of a new connection to node i, which confirms what is published.
func (c *three) channel(t testing.TB, i int) *channel {
	t.Helper()
	return newChannel(t, c.dial(t, i))
}

// channel is a channel whose methods must succeed.
type channel struct {
	*amqp.Channel
	t testing.TB
}

func newChannel(t testing.TB, conn *amqp.Connection) *channel {
	t.Helper()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &channel{ch, t}
}

func (c *channel) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// declare declares a durable queue.
func (c *channel) declare(name string, arguments amqp.Table) {
	c.t.Helper()
	_, err := c.QueueDeclare(name, true, false, false, false, arguments)
	c.must(err)
}

// exchange declares a durable exchange.
func (c *channel) exchange(name, kind string, arguments amqp.Table) {
	c.t.Helper()
	c.must(c.ExchangeDeclare(name, kind, true, false, false, false, arguments))
}

func (c *channel) bind(queue, key, exchange string) {
	c.t.Helper()
	c.must(c.QueueBind(queue, key, exchange, false, nil))
}

// send publishes persistent messages and waits until they are confirmed.
func (c *channel) send(exchange, key string, headers amqp.Table, bodies ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	var all []*amqp.DeferredConfirmation
	for _, body := range bodies {
		d, err := c.PublishWithDeferredConfirmWithContext(ctx, exchange, key, false, false,
			amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: []byte(body)})
		c.must(err)
		all = append(all, d)
	}
	for i, d := range all {
		if ok, err := d.WaitContext(ctx); err != nil || !ok {
			c.t.Fatalf("message %q for %q, %q: confirmed %v, %v", bodies[i], exchange, key, ok, err)
		}
	}
}

// consume begins to consume without acknowledgements.
func (c *channel) consume(queue, tag string) <-chan amqp.Delivery {
	c.t.Helper()
	d, err := c.Consume(queue, tag, true, false, false, false, nil)
	c.must(err)
	return d
}

// ready returns how many messages are ready in a queue, -1 if there is none.
func ready(conn *amqp.Connection, queue string) int {
	ch, err := conn.Channel()
	if err != nil {
		return -1
	}
	defer func() { _ = ch.Close() }()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil {
		return -1
	}
	return q.Messages
}

// take receives n messages and returns them.
func take(t testing.TB, d <-chan amqp.Delivery, n int) (list []amqp.Delivery) {
	t.Helper()
	timeout := time.After(patience)
	for len(list) < n {
		select {
		case m, ok := <-d:
			if !ok {
				t.Fatalf("the consumer ended after %d messages of %d", len(list), n)
			}
			list = append(list, m)
		case <-timeout:
			t.Fatalf("%d messages came, want %d", len(list), n)
		}
	}
	return list
}

func bodies(list []amqp.Delivery) (all []string) {
	for _, m := range list {
		all = append(all, string(m.Body))
	}
	return all
}
