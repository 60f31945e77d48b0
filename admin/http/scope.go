package http

import (
	"fmt"
	"html"
	"net"
	nethttp "net/http"
	"net/url"
	"strings"
)

// Scope says which routes a listener serves. The zero value serves all, each at its own path.
type Scope struct {
	OnlyMetrics bool
	// MetricsAt is the address of the listener that serves the metrics in place of this one.
	MetricsAt string
	// MetricsPath is another name for /metrics on a listener with OnlyMetrics.
	MetricsPath string
	// PerObject answers /metrics as /metrics/per-object.
	PerObject bool
	// Prefix is a path below which the routes are served as well. The root redirects to it.
	Prefix string
}

func (s Scope) apply(routes nethttp.Handler) nethttp.Handler {
	if s == (Scope{}) {
		return routes
	}
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if s.Prefix != "" && (r.URL.Path == "/" || r.URL.Path == s.Prefix) {
			nethttp.Redirect(w, r, s.Prefix+"/", nethttp.StatusFound)
			return
		}
		r = r.Clone(r.Context())
		if strings.HasPrefix(r.URL.Path, s.Prefix+"/") {
			for _, path := range []*string{&r.URL.Path, &r.URL.RawPath, &r.RequestURI} {
				*path = strings.TrimPrefix(*path, s.Prefix)
			}
		}
		if s.MetricsPath != "" && strings.HasPrefix(r.URL.Path+"/", s.MetricsPath+"/") {
			r.URL.Path, r.URL.RawPath = "/metrics"+r.URL.Path[len(s.MetricsPath):], ""
		}
		metrics := strings.HasPrefix(r.URL.Path+"/", "/metrics/")
		switch {
		case metrics && s.MetricsAt != "":
			s.pointToMetrics(w, r)
			return
		case !metrics && s.OnlyMetrics:
			nethttp.Error(w, "this address serves only /metrics", nethttp.StatusNotFound)
			return
		case s.PerObject && r.URL.Path == "/metrics":
			r.URL.Path = "/metrics/per-object"
		}
		routes.ServeHTTP(w, r)
	})
}

// pointToMetrics gives a browser a link to the metrics, and a scraper 404. It does not redirect,
// because a container often does not publish that port.
func (s Scope) pointToMetrics(w nethttp.ResponseWriter, r *nethttp.Request) {
	w.Header().Set("Vary", "Accept")
	if !strings.Contains(r.Header.Get("Accept"), "text/html") {
		nethttp.Error(w, "metrics are served at the address of metrics.listen", nethttp.StatusNotFound)
		return
	}
	_, port, _ := net.SplitHostPort(s.MetricsAt) // package config has checked it
	link := "http://" + net.JoinHostPort((&url.URL{Host: r.Host}).Hostname(), port) + "/metrics"
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = fmt.Fprintf(w, metricsElsewhere, html.EscapeString(link)) // the client may be gone
}

const metricsElsewhere = `<!doctype html><html lang="en"><title>Metrics</title>
<p>The metrics have their own port: <a href="%[1]s">%[1]s</a>.
<p>If the link does not open, check that the port is published and that metrics.listen is not on loopback.`
