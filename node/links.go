package node

import (
	"crypto/tls"
	"encoding/json"
	"slices"

	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// openLinks registers the kinds of links. It precedes the import of definitions, which they check.
// No link runs before Supervisor.Start.
func (n *Node) openLinks(b *cluster.Broker) {
	d := link.Dialer{Broker: b, Machine: n.cfg.Machine, DefaultVHost: n.cfg.DefaultVHost, SecretsDir: n.cfg.Links.SecretsDir, Predeclared: n.cfg.Links.Predeclared}
	d.TLS = func() (*tls.Config, error) { return n.cfg.Links.TLS.Load("links.tls") }
	for _, s := range n.cfg.Links.Shovels {
		text, _ := json.Marshal(s.Definition) // setShovels reports all mistakes
		f := link.ReadFields(shovel.Component, text)
		d.Configured = slices.Concat(d.Configured, f.URIs("src-uri"), f.URIs("dest-uri"))
	}
	n.jobs = link.NewSupervisor(d, n.cfg.Cluster.NodeTimeout, n.log)
	shovel.Register(n.jobs)
	federation.Register(n.jobs)
	n.standby = standby.New(&n.jobs.Dialer, n.peers, n.log)
	n.standby.Memory = n.input.Memory
	n.standby.Configuration = &n.gate
	n.jobs.Register(n.standby.Kind())
}

// Links returns the supervisor of this node's shovels and other links.
func (n *Node) Links() *link.Supervisor { return n.jobs }

func (n *Node) linkStatuses() []link.Status {
	return append(n.jobs.Statuses(shovel.Component), n.jobs.Statuses(federation.Kind)...)
}
