package node

import (
	"github.com/brokerd/brokerd/frontend/link"
)

// openLinks registers the kinds of links. It precedes the import of definitions, which they check.
// No link runs before Supervisor.Start.
func (n *Node) openLinks() {
	d := link.Dialer{Broker: n.broker, DefaultVHost: n.cfg.DefaultVHost, SecretsDir: n.cfg.Links.SecretsDir}
	n.jobs = link.NewSupervisor(d, n.cfg.Cluster.NodeTimeout, n.log)
}
