package client

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/brokerd/brokerd/internal/certs"
)

func TestEachFailureHasItsRemedy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := certs.Create(certs.Request{Dir: dir, Nodes: []string{"n1"}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "n1.pem"), filepath.Join(dir, "n1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}}
	web := func(config *tls.Config) []string {
		l := listen(t)
		if config != nil {
			l = tls.NewListener(l, config)
		}
		s := &http.Server{Handler: http.NotFoundHandler(), ErrorLog: log.New(io.Discard, "", 0)}
		go func() { _ = s.Serve(l) }()
		t.Cleanup(func() { _ = s.Close() })
		return []string{l.Addr().String()}
	}
	l := listen(t)
	serve(t, l, grpc.Creds(credentials.NewTLS(config)))
	node, ca := []string{l.Addr().String()}, filepath.Join(dir, "ca.pem")

	for name, c := range map[string]struct {
		target Target
		want   string
	}{
		"closed port":  {Target{Addresses: []string{closedAddress(t)}}, "only on loopback until admin.listen"},
		"HTTP":         {Target{Addresses: web(nil)}, "not the port of the management UI"},
		"HTTP by TLS":  {Target{Addresses: web(nil), TLS: true, CA: ca}, "this port has no TLS"},
		"HTTPS":        {Target{Addresses: web(config), TLS: true, CA: ca}, "serves HTTPS or another protocol, not gRPC"},
		"unknown CA":   {Target{Addresses: node, TLS: true}, "with --tls-ca"},
		"another name": {Target{Addresses: node, TLS: true, CA: ca, ServerName: "other"}, "--tls-server-name"},
		"without TLS":  {Target{Addresses: node}, "add --tls-ca"},
	} {
		err := check(t, c.target)
		if ExitCode(err) != ExitUnavailable || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), startHint) {
			t.Errorf("%s: %v (exit code %d), want %q", name, err, ExitCode(err), c.want)
		}
	}
}
