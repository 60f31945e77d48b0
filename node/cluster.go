package node

import (
	"context"
	"fmt"
	"syscall"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/syserr"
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
		Budget:    n.input,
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
	if n.optional("cluster.listen") && !c.HasPeers() && syserr.Is(err, syscall.EADDRINUSE) {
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
