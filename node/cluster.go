package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/node/config"
)

// openNetwork opens the listener for other nodes; nil if this node is to stay alone.
func (n *Node) openNetwork() (*network.Network, error) {
	c := &n.cfg.Cluster
	if c.Listen == "" {
		return nil, checkAlone(c)
	}
	o := network.Options{
		Node:      n.dir.NodeID(),
		Name:      n.cfg.Node.Name,
		Release:   Release,
		ClusterID: n.clusterID,
		Listen:    c.Listen,
		Advertise: c.Advertise,
		Secret:    []byte(c.Secret),
		BookFile:  bookFile(n.dir.Path()),
		Machine:   n.cfg.Machine,
		Logger:    n.log,
		TLS:       clusterTLS(n.cfg),
	}
	o.FailureTimeout = c.FailureTimeout
	o.TLSOptional = o.TLS != nil && c.TLS.Optional
	switch c.FormerSecret {
	case "":
	case config.NoSecret:
		o.FormerSecret = []byte{}
	default:
		o.FormerSecret = []byte(c.FormerSecret)
	}
	net, err := network.Listen(o)
	if err == nil {
		if c.Secret == "" && o.TLS == nil && c.HasPeers() {
			n.log.Warn("everybody on this machine can join the cluster: set cluster.secret")
		}
		return net, nil
	}
	if n.optional("cluster.listen") && !c.HasPeers() && errors.Is(err, syscall.EADDRINUSE) {
		n.log.Warn("no listener for other nodes, because the default address is in use; cluster.listen sets another one, or none",
			"cluster.listen", c.Listen)
		return nil, nil
	}
	return nil, fmt.Errorf("cluster.listen: %w", err)
}

// optional reports whether a listener is unconfigured, and may yield its port to another node.
func (n *Node) optional(key string) bool { return n.cfg.IsDefault(key) }

// clusterID is the id of the cluster that the node belongs to, "" while it is in none.
func (n *Node) clusterID() string {
	if b := n.clustered.Load(); b != nil {
		return b.Cluster().ID()
	}
	return ""
}

// needed implements cluster.Options.Needed.
func (n *Node) needed(ctx context.Context, node string) string {
	if n.phase.Load() != phaseServing {
		return n.cfg.Node.Name + " is starting or stopping"
	}
	return n.admin.Irremovable(ctx, node)
}

// alarmed tells the server what the nodes of the cluster are short of.
func (n *Node) alarmed(names []string) {
	s := n.serving.Load()
	if s == nil {
		return
	}
	if len(names) == 0 {
		s.Unblocked()
		return
	}
	// Clients see RabbitMQ's text, "low on memory & disk".
	names = slices.SortedFunc(slices.Values(names), func(a, b string) int { return strings.Compare(b, a) })
	s.Blocked("low on " + strings.Join(names, " & "))
}

// withdrawn implements cluster.Options.Withdrawn. The clients are better served by another node, and
// may have lost their rights.
func (n *Node) withdrawn(*membership.Unfitness) {
	n.closeConnections(func(uint64, string, string) bool { return true }, frontend.Unfit)
}

// deliverReply implements cluster.Options.DeliverReply.
func (n *Node) deliverReply(vhost string, name, record, tail []byte) {
	if s := n.serving.Load(); s != nil {
		s.DeliverReply(vhost, name, record, tail)
	}
}

// hasReply implements cluster.Options.HasReply.
func (n *Node) hasReply(vhost string, name []byte) bool {
	s := n.serving.Load()
	return s != nil && s.HasReply(vhost, name)
}

// describe tells the other nodes where this one serves.
func (n *Node) describe(ctx context.Context) error {
	return n.broker.Cluster().Describe(ctx, func(d *meta.Node) { d.AMQP, d.Admin, d.HTTP = n.Addrs(), n.AdminAddr(), n.HTTPAddr() })
}

func formation(c *config.Cluster) membership.Formation {
	f := membership.Formation{Join: c.Join, Initial: c.Initial, InitialWait: c.InitialWait, Discover: c.Discover, Size: c.TargetSize}
	if c.Secret != "" || c.TLS != (config.ClusterTLS{}) { // others are not set up for a cluster
		f.Wait = c.FoundingWait
	}
	return f
}
