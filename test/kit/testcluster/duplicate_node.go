package testcluster

import (
	"net"
	"slices"
	"time"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testdir"
)

// Namesake returns a new machine with the node name of n and the data directory dir. It is not among
// Cluster.Nodes, and is stopped with the test.
func (n *Node) Namesake(dir string) *Node {
	c := n.c
	second := c.New(func(cfg *config.Config) { cfg.Node.Name, cfg.DataDir = n.Name, dir })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Nodes = slices.DeleteFunc(c.Nodes, func(other *Node) bool { return other == second })
	second.Name = "second-" + n.Name          // in the log
	c.t.Cleanup(func() { _ = second.Stop() }) // it may have no majority to take leave of
	return second
}

// Host returns the IP address of a node inside Run.
func (n *Node) Host() string { return n.host.String() }

// Clone returns a Namesake that also advertises the address of n, which still leads to n. So it can
// call the cluster, but no node can call it.
func (n *Node) Clone(dir string) *Node {
	clone := n.Namesake(dir)
	clone.Config.Cluster.Advertise = n.Config.Cluster.Listen
	return clone
}

// Stranger returns an unrelated broker with the cluster's secret, an empty data directory and no node
// list. It has the address of n for other nodes, so n must be down while it runs. Clients of n do not
// reach it.
func (n *Node) Stranger() *Node {
	s := n.Namesake(testdir.New(n.c.t))
	s.Name, s.host = "stranger", n.host
	cfg := s.Config
	cfg.Node.Name = s.Name
	cfg.Cluster.Listen, cfg.Cluster.Join, cfg.Cluster.FoundingWait = n.Config.Cluster.Listen, nil, 5*time.Second
	cfg.AMQP.Listen = []string{net.JoinHostPort(n.Host(), "0")}
	cfg.Admin.Listen, cfg.HTTP.Listen, cfg.MQTT.Listen, cfg.STOMP.Listen, cfg.Stream.Listen = "", "", nil, nil, nil
	return s
}
