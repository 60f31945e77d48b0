// Package testcluster runs whole nodes inside the test process.
//
// Inside [Run], a cluster lives on fake time and a network in memory, and a test can kill nodes, cut
// their power, partition them and slow their disks. Clients connect with [Cluster.Dial].
//
//	testcluster.Run(t, func(t *testing.T) {
//		c := testcluster.Start(t, 3)
//		c.Isolate(c.Nodes[0])
//		time.Sleep(time.Minute)
//	})
//
// Outside Run, a cluster uses real time and loopback sockets, for clients that need them. Its nodes
// can only be stopped and started.
//
// All methods are safe for concurrent use, but the field Nodes must not be read during Add or New.
package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func init() {
	meta.UseCheapHashes()
	testdir.PreferMemory()
}

// Cluster is a set of nodes that ends with the test. A bug that a node logs fails the test.
type Cluster struct {
	Nodes []*Node // n1, n2 and so on, whether they run or not

	t         testing.TB
	network   *memnet.Network // nil on real time
	edit      []func(*config.Config)
	dir       string
	log       log
	processes sync.WaitGroup // including killed ones that are still unwinding
	mu        sync.Mutex     // guards Nodes and jumped
	jumped    time.Duration
}

// Start starts a cluster and waits until its nodes reach each other. They serve all protocols to
// the user guest. The edits apply to each node, including later ones.
func Start(t testing.TB, nodes int, edit ...func(*config.Config)) *Cluster {
	t.Helper()
	c := &Cluster{t: t, network: memnet.Current(), edit: edit, dir: testdir.New(t)}
	t.Cleanup(c.close)
	for range nodes {
		if n, err := c.Add(); err != nil {
			t.Fatalf("starting %s: %v", n.Name, err)
		}
	}
	c.AwaitLinks()
	return c
}

// StartOne starts a cluster of one node that has the default name, no secret, and listeners only
// for AMQP and other nodes. It is Patient. The edits may add more, or let it join another such node.
func StartOne(t testing.TB, edit ...func(*config.Config)) *Node {
	t.Helper()
	plain := func(c *config.Config) {
		c.Node.Name, c.Cluster.Secret = config.Default().Node.Name, ""
		c.HTTP.Listen, c.MQTT.Listen, c.STOMP.Listen, c.Stream.Listen = "", nil, nil, nil
	}
	return Start(t, 1, append([]func(*config.Config){plain, Patient}, edit...)...).Nodes[0]
}

// Patient is an edit that keeps a node on real time from taking a busy machine for a fault. It does
// nothing inside Run.
func Patient(c *config.Config) {
	if memnet.Current() != nil {
		return
	}
	c.AMQP.HandshakeTimeout = testwait.Patience
	c.Store.StallTimeout = testwait.Patience
	c.Cluster.CommitTimeout = testwait.Patience
	c.Cluster.SlowMargin = testwait.Patience
	c.Cluster.FailureTimeout = 5 * time.Second // the most that is allowed
}

func (c *Cluster) close() {
	nodes := c.nodes()
	if c.network != nil {
		c.Heal()
	}
	report := c.log.tail()
	for _, n := range nodes {
		n.MendDisk()
		c.processes.Go(func() {
			// Nodes that stop together lose their majority, and may not finish in time.
			if err := n.Stop(); err != nil && len(nodes) == 1 {
				c.t.Errorf("stopping %s: %v", n.Name, err)
			}
		})
	}
	c.processes.Wait()
	if c.log.check(c.t); c.t.Failed() {
		c.t.Logf("log of the nodes, with TEST_SEED=%d:\n%s", testwait.Seed(), report)
	}
}

func (c *Cluster) nodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.Nodes)
}

// Add starts a new node that joins the cluster. The node is returned and listed even after an error.
func (c *Cluster) Add(edit ...func(*config.Config)) (*Node, error) {
	n := c.New(edit...)
	return n, n.Start()
}

// StartAll starts the given nodes, or else all that are down. They start together, since each
// waits for a majority.
func (c *Cluster) StartAll(nodes ...*Node) error {
	if len(nodes) == 0 {
		nodes = slices.DeleteFunc(c.nodes(), func(n *Node) bool { return n.process.Load() != nil })
	}
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if err := n.Start(); err != nil {
				errs[i] = fmt.Errorf("starting %s: %w", n.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// AwaitLinks waits until all running nodes reach each other.
func (c *Cluster) AwaitLinks() {
	c.t.Helper()
	for _, from := range c.nodes() {
		for _, to := range c.nodes() {
			testwait.Until(c.t, "a link from "+from.Name+" to "+to.Name, func() bool {
				a, b := from.Node(), to.Node()
				return a == nil || b == nil || a == b || a.Broker().Cluster().Reachable(b.Broker().NodeID())
			})
		}
	}
}

// Dial connects as a client. Partitions do not affect clients.
func (c *Cluster) Dial(ctx context.Context, address string) (net.Conn, error) {
	return memnet.DialContext(ctx, "tcp", address)
}

// HTTPClient returns a client that connects with Dial.
func (c *Cluster) HTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: memnet.DialContext}}
}

func (c *Cluster) simulated() *memnet.Network {
	if c.network == nil {
		panic("testcluster: faults need a cluster inside Run")
	}
	return c.network
}

// Cut silently stops all traffic between two nodes, until Heal.
func (c *Cluster) Cut(a, b *Node) {
	if a != b {
		c.simulated().Cut(a.host, b.host)
	}
}

// Isolate cuts a node off from the other nodes that the cluster has now.
func (c *Cluster) Isolate(n *Node) {
	for _, other := range c.nodes() {
		c.Cut(n, other)
	}
}

// Carried returns the bytes that two nodes have sent each other.
func (c *Cluster) Carried(a, b *Node) int { return c.simulated().Carried(a.host, b.host) }

// Slow delays each direction between two nodes, until Heal.
func (c *Cluster) Slow(a, b *Node, delay time.Duration) { c.simulated().Slow(a.host, b.host, delay) }

// LoseLarge drops the large packets between a node and the other nodes that the cluster has now, as
// a wrong MTU does, until Heal. Heartbeats and handshakes pass.
func (c *Cluster) LoseLarge(n *Node) {
	for _, other := range c.nodes() {
		c.LoseLargeBetween(n, other)
	}
}

// LoseLargeBetween is LoseLarge for one link.
func (c *Cluster) LoseLargeBetween(a, b *Node) {
	if a != b {
		c.simulated().LoseLarge(a.host, b.host)
	}
}

// Reset breaks the connections between two nodes. They can connect again at once.
func (c *Cluster) Reset(a, b *Node) { c.simulated().Reset(a.host, b.host) }

// Firewall keeps other nodes from connecting to n until Heal. n can still connect to them.
func (c *Cluster) Firewall(n *Node) { c.simulated().Firewall(n.Config.Cluster.Listen) }

// Heal ends all faults of the network, which the clusters of one Run share.
func (c *Cluster) Heal() { c.simulated().Heal() }

// HealLink ends a Cut, a Slow and a LoseLarge between two nodes.
func (c *Cluster) HealLink(a, b *Node) { c.simulated().HealRoute(a.host, b.host) }

// EachLink calls f with each node of c and each other node of to, which may be c.
func (c *Cluster) EachLink(to *Cluster, f func(a, b *Node)) {
	for _, a := range c.nodes() {
		for _, b := range to.nodes() {
			if a != b {
				f(a, b)
			}
		}
	}
}

// JumpClock shifts the system clocks of all nodes, including later ones; see Node.JumpClock.
func (c *Cluster) JumpClock(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.jumped += d
	for _, n := range c.Nodes {
		n.JumpClock(d)
	}
}

// Log returns what all nodes have logged.
func (c *Cluster) Log() string { return c.log.String() }
