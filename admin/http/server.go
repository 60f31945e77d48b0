package http

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"net"
	nethttp "net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/admin/http/page"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/oauth"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/handshake"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/syserr"
)

const (
	// maxConnections bounds the connections at a time; see connLimit.
	maxConnections = 256
	// maxHeader bounds the header of a request in bytes.
	maxHeader = 64 << 10
	// readTimeout bounds the wait for the header of a request, and for a body that is not wanted.
	readTimeout = 5 * time.Second
	// writeTimeout bounds a response. Profiles add their own duration.
	writeTimeout = 30 * time.Second
)

// Options configure a Server. The functions are called concurrently.
type Options struct {
	// Key is the setting that Listen comes from, for errors; "" for http.listen.
	Key string
	// Scope says which routes are served, and where.
	Scope Scope
	// Listen is the address, host:port.
	Listen string
	// Machine opens the sockets.
	Machine machine.Machine
	// Metrics and PerObject serve /metrics and the paths below it.
	Metrics, PerObject nethttp.Handler
	// NotReady tells a probe why the node does not serve clients, "" if it does.
	NotReady func(*nethttp.Request) string
	// API serves /api and /cli.
	API nethttp.Handler
	// Insecure serves the management page to other machines without TLS.
	Insecure bool
	// MaxConnections replaces maxConnections, unless it is 0.
	MaxConnections int
	// Headers are added to every response.
	Headers nethttp.Header
	// TLS is nil for plain HTTP.
	TLS *tls.Config
	// Administrator checks a login for profiles. The context that it returns ends with the user's
	// right, and stop releases it. The error is only logged.
	Administrator func(context.Context, auth.Credentials) (_ context.Context, stop func(), _ error)
	// Logger is slog.Default() if nil.
	Logger *slog.Logger
}

// Server is a running listener.
type Server struct {
	opts     Options
	log      *slog.Logger
	listener net.Listener
	http     *nethttp.Server
	limit    connLimit
	served   sync.WaitGroup
}

// Listen opens the listener and serves it. Errors name the setting to change.
func Listen(ctx context.Context, o Options) (*Server, error) {
	o.Logger = cmp.Or(o.Logger, slog.Default())
	key := cmp.Or(o.Key, "http.listen")
	l, err := o.Machine.Listen(ctx, net.ListenConfig{}, o.Listen)
	if syserr.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%s: another process listens on %s (perhaps another node): set %s to another "+
			"address, or to \"\" for no HTTP: %w", key, o.Listen, key, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	// AMQP clients leave more descriptors spare, so they cannot lock operators out.
	l = socket.KeepSpare(l, socket.Spare()/2, func(net.Conn) {})
	s := &Server{opts: o, log: o.Logger, listener: l, limit: connLimit{most: o.MaxConnections, idle: map[net.Conn]time.Time{}}}
	s.http = &nethttp.Server{
		Handler: guarded(withHeaders(o.Headers, o.Scope.apply(s.handler()))),
		// A body deadline would cut off long profiles. The API sets its own.
		ReadHeaderTimeout: readTimeout,
		ConnState:         s.limit.track,
		TLSConfig:         o.TLS,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    maxHeader,
		HTTP2:             &nethttp.HTTP2Config{MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerConnection: http2Window},
		ErrorLog:          log.New(&errorLog{frontend.HandshakeLog{Log: o.Logger, Listener: l.Addr().String()}}, "", 0),
	}
	s.http.RegisterOnShutdown(s.limit.close)
	s.served.Go(func() {
		if o.TLS != nil {
			_ = s.http.ServeTLS(handshake.Listener{Listener: l, Timeout: readTimeout}, "", "")
		} else {
			_ = s.http.Serve(l)
		}
	})
	s.log.Info("listening for HTTP", "address", l.Addr().String(), "tls", o.TLS != nil)
	return s, nil
}

// Addr returns the address of the listener.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Close shuts down gracefully, and cuts off the remaining requests when ctx ends.
func (s *Server) Close(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	s.served.Wait()
	return err
}

func withHeaders(headers nethttp.Header, h nethttp.Handler) nethttp.Handler {
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		maps.Copy(w.Header(), headers.Clone())
		h.ServeHTTP(w, r)
	})
}

// guarded answers a request whose handler panics with 500, and ends its connection.
func guarded(h nethttp.Handler) nethttp.Handler {
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if err := contain.Run(contain.Admin, func() { h.ServeHTTP(w, r) }); err != nil {
			body := `{"error":"Internal Server Error","reason":"` + err.Error() + `"}`
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
			w.Header().Set("Connection", "close")
			w.WriteHeader(nethttp.StatusInternalServerError)
			_, _ = io.WriteString(w, body)
			_ = nethttp.NewResponseController(w).Flush()
			panic(nethttp.ErrAbortHandler) // an answer that had begun must not look complete
		}
	})
}

// isAPI selects the paths that bypass the mux, whose path cleaning would corrupt queue names.
func isAPI(path string) bool {
	return path == "/api" || path == "/cli" || strings.HasPrefix(path, "/api/") || strings.HasPrefix(path, "/cli/")
}

// handler returns the routes. Outside the API, only GET, HEAD and OPTIONS are served.
func (s *Server) handler() nethttp.Handler {
	mux := nethttp.NewServeMux()
	mux.Handle("GET /metrics", s.opts.Metrics)
	mux.Handle("GET /metrics/{endpoint}", s.opts.PerObject)
	mux.HandleFunc("GET /health/live", func(w nethttp.ResponseWriter, _ *nethttp.Request) { answerHealth(w, "") })
	ready := func(w nethttp.ResponseWriter, r *nethttp.Request) { answerHealth(w, s.opts.NotReady(r)) }
	mux.HandleFunc("GET /health/ready", ready)
	// HAProxy checks with OPTIONS unless it is given a method.
	mux.HandleFunc("OPTIONS /health/ready", ready)
	for _, path := range append(page.Paths(), "/health/live", "/metrics") {
		mux.HandleFunc("OPTIONS "+path, func(w nethttp.ResponseWriter, _ *nethttp.Request) { w.Header().Set("Allow", "GET, HEAD, OPTIONS") })
	}
	for _, path := range page.Paths() {
		mux.Handle("GET "+path, s.private(page.Handler()))
	}
	mux.HandleFunc("GET /"+oauth.RabbitMQCallback, func(w nethttp.ResponseWriter, r *nethttp.Request) {
		w.Header().Set("Location", "../../?"+r.URL.RawQuery) // relative, so that it keeps a path prefix
		w.WriteHeader(nethttp.StatusSeeOther)
	})
	mux.HandleFunc("GET /", func(w nethttp.ResponseWriter, _ *nethttp.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(nethttp.StatusNotFound)
		_, _ = io.WriteString(w, `{"error":"Object Not Found","reason":"Not Found"}`)
	})
	s.profiles(mux)
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if s.limit.crowded() { // clients that are never idle take turns
			w.Header().Set("Connection", "close")
			r = r.WithContext(slots.Hurry(r.Context()))
		}
		if r.ContentLength != 0 { // the server waits also for a body that no handler reads
			// The API sets its own deadline.
			_ = nethttp.NewResponseController(w).SetReadDeadline(time.Now().Add(readTimeout))
		}
		if s.opts.API != nil && isAPI(r.URL.Path) {
			s.opts.API.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// private serves the management page where passwords are safe, and overview elsewhere.
func (s *Server) private(page nethttp.Handler) nethttp.Handler {
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if s.opts.Insecure || r.TLS != nil || socket.IsLoopbackAddress(r.RemoteAddr) {
			page.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, overview)
	})
}

const overview = `<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><title>brokerd</title>
<h1>brokerd</h1>
<p>This is a node of brokerd. Its management page is not served beyond loopback without TLS, as passwords would be sent unencrypted: set http.tls.cert
and http.tls.key, or http.insecure: true if the network is private. brokerctl shows and changes everything, too (brokerctl help).</p>
<dl>
<dt><a href="/metrics">/metrics</a><dd>for Prometheus
<dt><a href="/metrics/per-object">/metrics/per-object</a><dd>the same for single queues
<dt><a href="/health/live">/health/live</a><dd>for supervisors
<dt><a href="/health/ready">/health/ready</a><dd>for load balancers
</dl>
`

// answerHealth answers as RabbitMQ's health checks do (docs/behaviour.md 23.7).
func answerHealth(w nethttp.ResponseWriter, reason string) {
	body := struct {
		Status string `json:"status"`
		Reason string `json:"reason,omitempty"`
	}{"ok", reason}
	code := nethttp.StatusOK
	if reason != "" {
		body.Status, code = "failed", nethttp.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}
