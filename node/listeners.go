package node

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
)

// listeners is what a node has opened for clients and for HTTP. A value in Node.listeners never
// changes; relisten replaces it.
type listeners struct {
	protocols map[string]frontend.Protocol // by ports.Kind.Protocol
	services  map[string]string            // frontend.Names.Service by section
	certs     map[string]*certs.Source     // by section, such as "amqp.tls"
	http      []httpListener
}

func newListeners() *listeners {
	return &listeners{protocols: map[string]frontend.Protocol{}, services: map[string]string{}, certs: map[string]*certs.Source{}}
}

// relisten lets change open and close listeners as the live configuration says. The caller starts
// the node, or holds n.adjusting.
func (n *Node) relisten(ctx context.Context, change func(context.Context, *config.Config, *listeners) error) error {
	old := n.listeners.Load()
	next := &listeners{maps.Clone(old.protocols), maps.Clone(old.services), maps.Clone(old.certs), slices.Clone(old.http)}
	defer n.listeners.Store(next)
	return change(ctx, n.live.Load(), next)
}

// loadCerts loads the certificate of a section if it is needed and not loaded yet.
func (n *Node) loadCerts(l *listeners, section string, needed bool, load func(*config.Config, *slog.Logger) (*certs.Source, error)) error {
	if !needed {
		delete(l.certs, section)
	} else if l.certs[section] == nil {
		source, err := load(n.live.Load(), n.log)
		if err != nil {
			return err
		}
		l.certs[section] = source
	}
	return nil
}

// applyPlugins implements admin.Options.ApplyPlugins.
func (n *Node) applyPlugins(ctx context.Context) error {
	if n.cfg.Reread == nil {
		return errors.New("the node does not run in RabbitMQ mode")
	}
	n.adjusting.Lock()
	defer n.adjusting.Unlock()
	if n.phase.Load() == phaseStopping {
		return errors.New("the node is stopping")
	}
	fresh, err := n.cfg.Reread()
	if err != nil {
		return err
	}
	if len(fresh.AMQP.ProxyTrusted) > 0 && len(n.cfg.AMQP.ProxyTrusted) == 0 {
		return errors.New("the first listener with proxy_protocol needs a restart")
	}
	fresh.Dispensable = nil // the caller wants to know
	n.live.Store(n.live.Load().WithPlugins(fresh))
	return errors.Join(fresh.Closed, n.relisten(ctx, n.listen), n.relisten(ctx, n.listenHTTP))
}

// withCurrentPlugins brings cfg up to date for a node that starts again in the same process.
func withCurrentPlugins(cfg *config.Config, log *slog.Logger) *config.Config {
	if cfg.Reread == nil {
		return cfg
	}
	fresh, err := cfg.Reread()
	if err != nil {
		log.Error("the node keeps the plugins with which its process started", "error", err)
		return cfg
	}
	return cfg.WithPlugins(fresh)
}
