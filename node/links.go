package node

import (
	"crypto/tls"
	"encoding/json"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/node/config"
)

// openLinks registers the kinds of links. It precedes the import of definitions, which they check.
// No link runs before Supervisor.Start.
func (n *Node) openLinks(b *cluster.Broker) {
	d := link.Dialer{Broker: b, Machine: n.cfg.Machine, DefaultVHost: n.cfg.DefaultVHost, SecretsDir: n.cfg.Links.SecretsDir, Predeclared: n.cfg.Links.Predeclared}
	d.TLS = func() (*tls.Config, error) { return n.cfg.Links.TLS.Load("links.tls") }
	d.Configured = configuredFiles(n.cfg)
	n.jobs = link.NewSupervisor(d, n.cfg.Cluster.NodeTimeout, n.log)
	n.allowLinkFiles(n.definitionsPath())
	shovel.Register(n.jobs)
	federation.Register(n.jobs)
	n.standby = standby.New(&n.jobs.Dialer, n.peers, n.log)
	n.standby.Memory = n.input.Memory
	n.standby.Configuration = &n.startup
	n.jobs.Register(n.standby.Kind())
}

// configuredFiles leaves out the files of cluster.tls and admin.tls, which stand for the node itself.
func configuredFiles(cfg *config.Config) *link.Files {
	files := new(link.Files)
	add := func(ca, cert, key string) {
		files.Add("cacertfile", ca)
		files.Add("certfile", cert)
		files.Add("keyfile", key)
	}
	add(cfg.AMQP.TLS.CA, cfg.AMQP.TLS.Cert, cfg.AMQP.TLS.Key)
	add(cfg.HTTP.CA, cfg.HTTP.Cert, cfg.HTTP.Key)
	add(cfg.Links.TLS.CA, cfg.Links.TLS.Cert, cfg.Links.TLS.Key)
	for _, s := range cfg.Links.Shovels {
		text, _ := json.Marshal(s.Definition) // setShovels reports all mistakes
		files.AddLink(text, link.AllFiles)
	}
	return files
}

// allowLinkFiles lets links use the certificates and keys that configured definitions name. These may
// be an export with what a tenant once wrote, so they allow no file whose content is sent.
func (n *Node) allowLinkFiles(path string) {
	for _, value := range definitions.LinksWithCertificates(path) {
		n.jobs.Configured.AddLink(value, link.TLSFiles)
	}
}

// Links returns the supervisor of this node's shovels and other links.
func (n *Node) Links() *link.Supervisor { return n.jobs }

func (n *Node) linkStatuses() []link.Status {
	return append(n.jobs.Statuses(shovel.Component), n.jobs.Statuses(federation.Kind)...)
}
