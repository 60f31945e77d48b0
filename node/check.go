package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/datadir"
)

// Check reports why a node would refuse cfg or the files that it names, which login backends do
// not answer, and which revocation lists have expired. It changes nothing.
func Check(cfg *config.Config) error {
	quiet := slog.New(slog.DiscardHandler)
	problems := append(checkHosts(cfg), datadir.Check(cfg.DataDir), checkDefaults(cfg), checkLogins(cfg, quiet))
	if cfg.TLSListener() != "" {
		problems = append(problems, checkLists(new(Node).amqpCertificates(cfg, quiet)))
	}
	if cfg.WebTLS.Cert != "" {
		problems = append(problems, checkLists(webCertificates(cfg, quiet)))
	}
	if cfg.Admin.Listen != "" && cfg.Admin.Cert != "" {
		problems = append(problems, checkLists(adminCertificates(cfg, quiet)))
	}
	if cfg.HTTP.Listen+cfg.HTTP.TLSListen != "" && cfg.HTTP.Cert != "" {
		problems = append(problems, checkLists(httpCertificates(cfg, quiet)))
	}
	if cfg.Metrics.TLSListen != "" {
		problems = append(problems, checkLists(metricsCertificates(cfg, quiet)))
	}
	if cfg.Cluster.Listen == "" {
		problems = append(problems, checkAlone(&cfg.Cluster))
	} else if t := clusterTLS(cfg); t != nil {
		problems = append(problems, t.Check())
	}
	_, err := cfg.Links.TLS.Load("links.tls")
	problems = append(problems, err)
	if path := cfg.Definitions.Load; path != "" {
		if err := definitions.Check(path, cfg.Admin.LikeRabbitMQ); err != nil {
			problems = append(problems, fmt.Errorf("definitions.load: %w", err))
		}
	}
	return errors.Join(problems...)
}

func checkLists(s *certs.Source, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(s.ListProblems()...)
}

// checkHosts reports listen addresses that do not resolve or do not belong to this machine.
func checkHosts(cfg *config.Config) (problems []error) {
	type listener struct {
		key       string
		addresses []string
	}
	var clients []listener
	for _, p := range cfg.Protocols() {
		clients = append(clients, listener{p.Section + ".listen", *p.Listen}, listener{p.Section + ".tls.listen", *p.TLSListen})
	}
	for _, l := range append(clients, []listener{
		{"admin.listen", []string{cfg.Admin.Listen}},
		{"http.listen", []string{cfg.HTTP.Listen}}, {"cluster.listen", []string{cfg.Cluster.Listen}},
		{"http.tls.listen", []string{cfg.HTTP.TLSListen}}, {"metrics.listen", []string{cfg.Metrics.Listen}},
		{"metrics.tls.listen", []string{cfg.Metrics.TLSListen}},
	}...) {
		for _, address := range l.addresses {
			host, _, err := net.SplitHostPort(address)
			if err != nil || cfg.IsDefault(l.key) {
				continue // none, or one that the node can do without
			}
			// Any port will do: the node may be running with its own.
			free, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
			if err != nil {
				problems = append(problems, fmt.Errorf("%s = %q cannot be used on this machine: %w", l.key, address, errors.Unwrap(err)))
				continue
			}
			_ = free.Close()
		}
	}
	return problems
}

func (n *Node) amqpCertificates(cfg *config.Config, log *slog.Logger) (*certs.Source, error) {
	o := cfg.AMQP.TLS.Options("amqp.tls")
	o.AnyChain = func() bool { return !n.broker.Adopted(upgrade.ChainDepth) }
	return loadCertificates(o, log)
}

func loadCertificates(o certs.Options, log *slog.Logger) (*certs.Source, error) {
	o.Logger = log
	return certs.Load(o)
}

func adminCertificates(cfg *config.Config, log *slog.Logger) (*certs.Source, error) {
	c := &cfg.Admin
	o := certs.Options{Field: "admin.tls", Cert: c.Cert, Key: c.Key, CA: c.ClientCA, Logger: log}
	if c.ClientCA != "" {
		o.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return certs.Load(o)
}

func webCertificates(cfg *config.Config, log *slog.Logger) (*certs.Source, error) {
	return loadCertificates(cfg.WebTLS.Options("websocket.tls"), log)
}

func httpCertificates(cfg *config.Config, log *slog.Logger) (*certs.Source, error) {
	return loadCertificates(cfg.HTTP.Options("http.tls"), log)
}

func metricsCertificates(cfg *config.Config, log *slog.Logger) (*certs.Source, error) {
	return loadCertificates(cfg.Metrics.Options("metrics.tls"), log)
}

// checkDefaults refuses patterns of default_permissions that do not compile, and unknown limits.
func checkDefaults(cfg *config.Config) error {
	for i := range cfg.VHostDefaults {
		if err := cluster.CheckVHostDefault(&cfg.VHostDefaults[i]); err != nil {
			return config.Errors{{Key: "vhost_defaults", Text: err.Error()}}
		}
	}
	p := cfg.DefaultPermissions
	err := cluster.CheckPermission(&meta.Permission{User: cfg.DefaultUser, VHost: cfg.DefaultVHost, Configure: p.Configure, Write: p.Write, Read: p.Read})
	if err != nil {
		return config.Errors{{Key: "default_permissions", Text: err.Error()}}
	}
	return nil
}

// checkAlone refuses peers for a node that has no cluster listener.
func checkAlone(c *config.Cluster) error {
	if c.HasPeers() {
		return errors.New("cluster.listen is empty, but cluster.join, cluster.initial or cluster.discover names other nodes: give it an address")
	}
	return nil
}

// clusterTLS returns the files of cluster.tls, nil if links between nodes are in plain.
func clusterTLS(cfg *config.Config) *network.TLSOptions {
	t := cfg.Cluster.TLS
	if t == (config.ClusterTLS{}) {
		return nil
	}
	return &network.TLSOptions{CAFile: t.CA, CertFile: t.Cert, KeyFile: t.Key, Password: t.KeyPassword}
}
