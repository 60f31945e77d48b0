package migrate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/internal/dial"
	"github.com/brokerd/brokerd/internal/textfile"
)

// Bounds of one request to RabbitMQ's management API.
const (
	connectTimeout = 5 * time.Second
	requestTimeout = time.Minute
	maxResponse    = 256 << 20 // bytes
)

// management is a client of RabbitMQ's management API. Its errors contain no password.
type management struct {
	base   string
	others []string // the listeners of the other nodes, in the order in which they take over
	login  login
	client *http.Client
}

// management returns a client that uses the spec's login. The caller must close it.
func (s *spec) management() *management {
	var others []string
	for _, n := range s.Nodes {
		if n.From != "" {
			others = append(others, n.From)
		}
	}
	return &management{base: s.From, others: others, login: s.Login, client: &http.Client{
		Timeout: requestTimeout,
		Transport: dial.NewPool(&http.Transport{TLSClientConfig: &tls.Config{RootCAs: cmp.Or(s.authorities(), certs.Authorities())},
			DialContext: dial.With(net.Dialer{Timeout: connectTimeout})}, dial.Reads),
		// The login must go only to the addresses that the plan has shown.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// SourceCA returns the CAs in PEM that were given for an unfinished migration, if any.
func SourceCA(state *meta.State) []byte {
	if s := specIn(state); s.active() {
		return []byte(s.CA)
	}
	return nil
}

// authorities returns the certificates in CA, or nil if it has none.
func (s *spec) authorities() *x509.CertPool {
	if pool := x509.NewCertPool(); pool.AppendCertsFromPEM(textfile.PEM([]byte(s.CA))) {
		return pool
	}
	return nil
}

func (m *management) close() { m.client.CloseIdleConnections() }

// atAnyNode calls f again with the next node as long as it fails, and keeps the node that has
// answered. If none does, it returns the first error.
func (m *management) atAnyNode(f func() error) (first error) {
	for range 1 + len(m.others) {
		err := f()
		if err == nil || refused(err, http.StatusNotFound) {
			return err
		}
		all := append(m.others, m.base)
		m.base, m.others, first = all[0], all[1:], cmp.Or(first, err)
	}
	return first
}

// refusal is an error response of the management API.
type refusal struct {
	status int
	Reason string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("%d %s %.200q", r.status, http.StatusText(r.status), r.Reason)
}

func refused(err error, status int) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.status == status
}

func (m *management) get(ctx context.Context, path string, answer any) error {
	return m.call(ctx, http.MethodGet, path, nil, answer)
}

// call requests a path below /api/. body and answer may be nil.
func (m *management) call(ctx context.Context, method, path string, body, answer any) error {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body) // callers pass plain values or valid JSON
	}
	request, err := http.NewRequestWithContext(ctx, method, m.base+"/api/"+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.SetBasicAuth(m.login.User, m.login.Password)
	request.Header.Set("Content-Type", "application/json")
	if err := m.send(request, answer); err != nil {
		return fmt.Errorf("%s %s at %s as user '%s': %w", method, request.URL.Path, request.URL.Host, m.login.User, err)
	}
	return nil
}

func (m *management) send(request *http.Request, answer any) error {
	response, err := m.client.Do(request)
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	} else if err != nil {
		return err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case err != nil:
		return err
	case len(content) > maxResponse:
		return fmt.Errorf("the response is longer than %d bytes", maxResponse)
	case response.StatusCode >= http.StatusMultipleChoices:
		r := &refusal{status: response.StatusCode}
		_ = json.Unmarshal(content, r) // the reason is optional
		return r
	case answer == nil:
		return nil
	}
	if err := json.Unmarshal(content, answer); err != nil {
		return fmt.Errorf("the response is not that of RabbitMQ's management API: %w", err)
	}
	return nil
}

// maybe is a JSON value for which RabbitMQ sends null, "" or [] if it has none.
type maybe[T any] struct {
	value T
	known bool
}

func (m *maybe[T]) UnmarshalJSON(b []byte) error {
	m.known = string(b) != "null" && json.Unmarshal(b, &m.value) == nil
	return nil
}
