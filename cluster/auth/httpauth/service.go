package httpauth

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/dial"
)

const (
	maxAnswer      = 16 << 10 // bytes
	maxConnections = 64
)

// Options configure a Service.
type Options struct {
	UserURL, VHostURL, ResourceURL string
	TopicURL                       string // empty allows all routing keys
	Get                            bool   // send the form as a query
	TLS                            *tls.Config
}

// Service is the client of one service.
type Service struct {
	opts      Options
	transport *dial.Pool
}

// New returns a client, which connects when it is first asked.
func New(o Options) *Service {
	transport := &http.Transport{TLSClientConfig: o.TLS, TLSHandshakeTimeout: 10 * time.Second, IdleConnTimeout: time.Minute,
		DialContext:     dial.Watched,
		MaxConnsPerHost: maxConnections, MaxIdleConnsPerHost: maxConnections, MaxResponseHeaderBytes: 4 * maxAnswer}
	return &Service{o, dial.NewPool(transport, dial.All)}
}

// Name implements auth.Provider.
func (*Service) Name() string { return "http" }

// Connections implements auth.Pooled.
func (*Service) Connections() int { return maxConnections }

// PerClient implements auth.Provider.
func (*Service) PerClient() bool { return true }

// Close implements auth.Provider.
func (s *Service) Close() { s.transport.CloseIdleConnections() }

// Check implements auth.Provider. It expects a valid answer to the login of a made-up user.
func (s *Service) Check(ctx context.Context) error {
	_, err := s.Login(ctx, auth.Credentials{Name: "brokerd-check", Password: rand.Text()})
	if errors.Is(err, auth.ErrLoginRefused) {
		return nil
	}
	return err
}

// Login implements auth.Provider.
func (s *Service) Login(ctx context.Context, c auth.Credentials) (*auth.Account, error) {
	form := url.Values{"username": {c.Name}}
	if !c.Verified {
		form.Set("password", c.Password)
	}
	setIfAny(form, "vhost", c.VHost)
	setIfAny(form, "client_id", c.ClientID)
	tags, err := s.request(ctx, c.Trace, s.opts.UserURL, form)
	if err != nil {
		return nil, err
	}
	if c.First != nil {
		tags = c.First.Tags // RabbitMQ takes no tags from the service in a pair
	}
	ask := func(ctx context.Context, client auth.Credentials, q auth.Question) error {
		return s.ask(ctx, client, tags, q)
	}
	return &auth.Account{Name: c.Name, Tags: tags, Ask: ask, AllTopics: s.opts.TopicURL == ""}, nil
}

func setIfAny(form url.Values, name, value string) {
	if value != "" {
		form.Set(name, value)
	}
}

func (s *Service) ask(ctx context.Context, c auth.Credentials, tags []string, q auth.Question) error {
	form := url.Values{"username": {c.Name}, "vhost": {q.VHost}, "tags": {strings.Join(tags, " ")}}
	address, clientID := s.opts.ResourceURL, "client_id"
	switch q.Kind {
	case auth.KindVHost:
		address = s.opts.VHostURL
		if form.Set("ip", ""); c.Address.IsValid() {
			form.Set("ip", netip.AddrFrom16(c.Address.As16()).String()) // as from RabbitMQ's default listener
		}
	case auth.KindTopic:
		address, clientID = s.opts.TopicURL, "variable_map.client_id"
		form.Set("routing_key", q.Key)
		form.Set("variable_map.username", c.Name)
		form.Set("variable_map.vhost", q.VHost)
		fallthrough
	default:
		form.Set("resource", q.Kind)
		form.Set("name", q.Name)
		form.Set("permission", q.Op.String())
	}
	setIfAny(form, clientID, c.ClientID)
	_, err := s.request(ctx, c.Trace, address, form)
	return err
}

// request returns the words that follow "allow". Errors quote neither the query nor the answer to a
// password, which a service may echo.
func (s *Service) request(ctx context.Context, t *auth.Trace, address string, form url.Values) ([]string, error) {
	r, err := s.newRequest(ctx, address, form.Encode())
	if err != nil {
		return nil, errors.New("the address of the service is not valid")
	}
	where := r.URL.Scheme + "://" + r.URL.Host + r.URL.Path
	status, body, err := s.send(r)
	if err != nil {
		cause, _, _ := strings.Cut(err.Error(), ` "`) // the transport quotes a malformed response
		return nil, fmt.Errorf("%s: %s", where, cause)
	}
	secret := form.Has("password")
	if secret {
		form.Set("password", "...")
	}
	t.Addf("%s %s with %s: status %d", r.Method, where, form.Encode(), status)
	switch words := strings.Fields(strings.ToLower(string(body))); {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return nil, auth.Refused("%s answers with status %d", where, status)
	case status != http.StatusOK && status != http.StatusCreated:
		return nil, fmt.Errorf("%s answers with status %d", where, status)
	case len(body) > maxAnswer || len(words) == 0 || words[0] != "allow" && words[0] != "deny":
		return nil, fmt.Errorf("%s answers with neither allow nor deny", where)
	case words[0] == "allow":
		return words[1:], nil
	case !secret:
		t.Addf("the answer is %.200q", body)
	}
	return nil, auth.Refused("%s answers deny", where)
}

func (s *Service) newRequest(ctx context.Context, address, form string) (*http.Request, error) {
	method, body := http.MethodPost, form
	if s.opts.Get {
		method, body = http.MethodGet, ""
	}
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if s.opts.Get {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&"+form, "&")
	} else {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header["Idempotency-Key"] = nil // not sent; lets the transport retry after an idle connection was closed
	}
	if user := r.URL.User; user != nil {
		password, _ := user.Password()
		r.SetBasicAuth(user.Username(), password)
	}
	return r, nil
}

func (s *Service) send(r *http.Request) (status int, body []byte, err error) {
	response, err := s.transport.RoundTrip(r)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	return response.StatusCode, body, err
}
