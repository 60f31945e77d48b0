package node

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/admin/http"
)

// httpListener is an open listener for HTTP.
type httpListener struct {
	*http.Server
	protocol string // http, https or metrics
}

// listenHTTP opens the configured listeners. common has what they share.
func (n *Node) listenHTTP(ctx context.Context, common http.Options) error {
	h, m := &n.cfg.HTTP, &n.cfg.Metrics
	common.Scope = http.Scope{Prefix: h.PathPrefix, MetricsAt: m.Listen, PerObject: m.PerObject}
	first, second, metrics := common, common, common
	first.Key, first.Listen = "http.listen", h.Listen
	second.Key, second.Listen = "http.tls.listen", h.TLSListen
	if second.Listen != "" {
		first.TLS = nil
	}
	metrics.Key, metrics.Listen, metrics.TLS = "metrics.listen", m.Listen, nil
	metrics.Scope = http.Scope{OnlyMetrics: true, PerObject: m.PerObject}
	for _, o := range []http.Options{first, second, metrics} {
		if o.Listen == "" {
			continue
		}
		switch s, err := http.Listen(ctx, o); {
		case errors.Is(err, syscall.EADDRINUSE) && n.optional(o.Key):
			n.log.Warn("no HTTP, because the default address is in use; http.listen sets another one, or none", o.Key, o.Listen)
		case err != nil:
			return err
		case o.Scope.OnlyMetrics:
			n.http = append(n.http, httpListener{s, "metrics"})
		case o.TLS != nil:
			n.http = append(n.http, httpListener{s, "https"})
		default:
			n.http = append(n.http, httpListener{s, "http"})
		}
	}
	return nil
}

// maxHTTPGoodbye bounds the wait for HTTP answers under way when the node stops.
const maxHTTPGoodbye = time.Second

func (n *Node) closeHTTP(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maxHTTPGoodbye)
	defer cancel()
	for _, l := range n.http {
		err = errors.Join(err, l.Close(ctx))
	}
	return err
}

// HTTPAddr returns the first address on which the management API is served, "" if there is none.
func (n *Node) HTTPAddr() string {
	if len(n.http) == 0 || n.http[0].protocol == "metrics" {
		return ""
	}
	return n.http[0].Addr().String()
}
