package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// three is a cluster of three nodes in this process. What the others say to a node goes through its
// proxy.
type three struct {
	t       testing.TB
	logger  *slog.Logger
	cfgs    [3]*config.Config
	nodes   [3]*Node // nil while a node is down
	proxies [3]*testnet.Proxy

	mu    sync.Mutex
	addrs [3]string // where they serve clients
}

const patience = testwait.Patience

// newThree starts the nodes, with a configuration that edit may change.
func newThree(t testing.TB, edit ...func(*config.Config)) *three {
	t.Helper()
	c := &three{t: t, logger: testlog.New(t)}
	for i := range c.cfgs {
		c.proxies[i] = testnet.NewProxy(t, testnet.FreeAddress(t))
		cfg := testnode.Config(testdir.New(t))
		cfg.Node.Name, cfg.Cluster.Secret = fmt.Sprintf("n%d", i), "the secret of three"
		cfg.Cluster.Listen, cfg.Cluster.Advertise = c.proxies[i].Target, c.proxies[i].Address()
		cfg.Cluster.CommitTimeout = 5 * time.Second
		for _, e := range edit {
			e(cfg)
		}
		c.cfgs[i] = cfg
	}
	t.Cleanup(c.stopAll)
	for i := range c.cfgs {
		if i > 0 {
			c.cfgs[i].Cluster.Join = []string{c.proxies[0].Address()}
		}
		c.start(i)
	}
	c.linked()
	return c
}

// start starts node i, with the data that it has.
func (c *three) start(i int) {
	c.t.Helper()
	n, err := testnode.Open(Start, c.cfgs[i], c.log(i))
	if err != nil {
		c.t.Fatalf("node %d: %v", i, err)
	}
	c.serves(i, n)
}

// startBoth starts two nodes at once, which need each other for a majority.
func (c *three) startBoth(i, k int) {
	c.t.Helper()
	back := make(chan error, 1)
	var other *Node
	go func() {
		var err error
		other, err = testnode.Open(Start, c.cfgs[k], c.log(k))
		back <- err
	}()
	c.start(i)
	if err := <-back; err != nil {
		c.t.Fatalf("node %d: %v", k, err)
	}
	c.serves(k, other)
}

// serves notes that node i is up.
func (c *three) serves(i int, n *Node) {
	c.nodes[i] = n
	c.mu.Lock()
	c.addrs[i] = n.Addrs()[0]
	c.mu.Unlock()
}

// addr returns where node i serves clients, or did before it went down.
func (c *three) addr(i int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addrs[i]
}

// linked waits until all nodes that are up have links to each other.
func (c *three) linked() {
	c.t.Helper()
	for _, from := range c.nodes {
		for _, to := range c.nodes {
			if from != nil && to != nil {
				testwait.Until(c.t, "link", func() bool { return from.Broker().Cluster().Reachable(to.Broker().NodeID()) })
			}
		}
	}
}

// stop stops node i in order.
func (c *three) stop(i int) {
	c.t.Helper()
	if err := testnode.Close(c.nodes[i]); err != nil {
		c.t.Errorf("node %d: %v", i, err)
	}
	c.nodes[i] = nil
}

// stopAll stops all nodes at once. Those that are last have nobody to agree with, so what they say
// does not count.
func (c *three) stopAll() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		if n != nil {
			wg.Go(func() { _ = n.Shutdown(ctx) })
		}
	}
	wg.Wait()
}

// id returns the id of node i.
func (c *three) id(i int) string { return c.nodes[i].Broker().NodeID() }

// dial opens a connection to node i.
func (c *three) dial(t testing.TB, i int) *amqp.Connection {
	t.Helper()
	conn, err := amqp.Dial("amqp://guest:guest@" + c.addr(i) + "/")
	if err != nil {
		t.Fatalf("node %d: %v", i, err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// state returns the metadata of the node that has the latest, which no answered change is missing
// from. Others may lag behind.
func (c *three) state() (latest *meta.State) {
	for _, n := range c.nodes {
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
	for i, n := range c.nodes {
		if n != nil && n.dir.NodeID() == id {
			return i
		}
	}
	return -1
}

// move has any node move a queue to node to.
func (c *three) move(by int, queue string, to int, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return c.nodes[by].Broker().Leaders().MoveQueue(ctx, "/", queue, fmt.Sprintf("n%d", to))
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

// log returns the logger of node i.
func (c *three) log(i int) *slog.Logger { return c.logger.With("test_node", i) }
