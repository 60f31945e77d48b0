package rights

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/oauth"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

const (
	// Each of the two users has its name as its tag.
	operator, tenant = "administrator", "policymaker"
	topics           = "amq.topic"
	cacheTTL         = time.Second
)

// backend says where the two users come from.
type backend int

const (
	stored backend = iota
	token
	asked // a provider answers for each right
	ruled // a provider gives rules
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// site is a cluster whose last node serves the two users.
type site struct {
	*testcluster.Cluster
	t        *testing.T
	ctx      context.Context
	node     *testcluster.Node
	broker   *cluster.Broker // of the first node
	guest    *amqp.Channel   // likewise
	access   *cluster.Access // likewise
	admin    *grpc.ClientConn
	backend  backend
	secrets  map[string]string
	expiry   time.Time // of the tokens
	provider provider
}

func start(t *testing.T, nodes int, from backend, changes ...func(*config.Config)) *site {
	c := testcluster.Start(t, nodes, func(c *config.Config) {
		host, _, _ := net.SplitHostPort(c.HTTP.Listen)
		c.Admin.Listen, c.LoopbackUsers = host+":999", nil
		c.Auth.Backends = []string{auth.Internal, oauth.Name}
		c.OAuth2.Audience, c.OAuth2.ScopePrefix = "rabbitmq", oauth.NoPrefix
		c.OAuth2.Keys = []oauth.Key{{Text: string(testtoken.First.PEM())}}
		for _, change := range changes {
			change(c)
		}
	})
	s := &site{Cluster: c, t: t, ctx: t.Context(), node: c.Nodes[nodes-1], broker: c.Nodes[0].Broker(), backend: from,
		secrets: map[string]string{}, expiry: time.Now().Add(12 * time.Second).Truncate(time.Second), provider: provider{rules: from == ruled}}
	s.guest, s.access = must(must(c.DialAMQP(c.Nodes[0].URL())).Channel()), must(s.broker.Act(s.ctx, nil, "/"))
	s.admin = must(grpc.NewClient("passthrough:///"+s.node.Config.Admin.Listen, grpc.WithContextDialer(c.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() { _ = s.admin.Close() })
	must(s.broker.Admin().PutUser(s.ctx, "far", cluster.Secret{Password: "far"}, nil))
	permit(".*", ".*")(s, "far")
	for _, user := range []string{operator, tenant} {
		switch s.secrets[user] = user; from {
		case stored:
			must(s.broker.Admin().PutUser(s.ctx, user, cluster.Secret{Password: user}, []string{user}))
			permit(".*", ".*")(s, user)
		case token:
			s.secrets[user] = testtoken.First.Token(testtoken.Claims{"sub": user, "exp": s.expiry, "scope": "configure:*/* read:*/*/* write:*/*/* tag:" + user})
		}
	}
	for _, n := range c.Nodes {
		if from == asked || from == ruled {
			n.Broker().Backends().Append(auth.NewRemote(&s.provider, auth.RemoteOptions{Timeout: time.Second,
				Cache: auth.CacheOptions{TTL: cacheTTL, Size: 1000}, Logger: slog.New(slog.DiscardHandler)}))
		}
	}
	return s
}

func (s *site) dial(address string) net.Conn {
	nc := must(s.Dial(s.ctx, address))
	s.t.Cleanup(func() { _ = nc.Close() })
	return memnet.Unbound(nc)
}

func (s *site) authorization(user string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+s.secrets[user]))
}

// as returns the context for a user's calls to admin.
func (s *site) as(user string) context.Context {
	return metadata.AppendToOutgoingContext(s.ctx, "authorization", s.authorization(user))
}

// http returns the status once the whole answer has arrived, or 0.
func (s *site) http(user, method, path, body string) int {
	r := must(http.NewRequestWithContext(s.ctx, method, "http://"+s.node.HTTP()+path, strings.NewReader(body)))
	r.Header.Set("Authorization", s.authorization(user))
	r.Header.Set("Content-Type", "application/json")
	answer, err := s.HTTPClient().Do(r)
	if err != nil {
		return 0
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, answer.Body)
	return answer.StatusCode
}

// declare declares a queue that gets the topic of its name.
func (s *site) declare(name, kind string) string {
	must(s.guest.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind}))
	check(s.guest.QueueBind(name, name, topics, false, nil))
	return name
}

func (s *site) queue(name string) string  { return s.declare(name, "classic") }
func (s *site) stream(name string) string { return s.declare(name, "stream") }

func (s *site) publish(topic string) {
	check(s.guest.Publish(topics, topic, false, false, amqp.Publishing{}))
}

// provider accepts any user, and refuses the rights that are lost.
type provider struct {
	rules bool
	lost  atomic.Uint64
	down  atomic.Bool
}

func (*provider) Name() string                { return "test" }
func (*provider) PerClient() bool             { return false }
func (*provider) Check(context.Context) error { return nil }
func (*provider) Close()                      {}

func (p *provider) grants(r right) error {
	if p.down.Load() {
		return errors.New("down")
	} else if right(p.lost.Load())&r != 0 {
		return auth.ErrLoginRefused
	}
	return nil
}

func (p *provider) Login(_ context.Context, c auth.Credentials) (*auth.Account, error) {
	a := &auth.Account{Name: c.Name, Reload: true}
	if p.grants(tag) == nil {
		a.Tags = []string{c.Name}
	}
	if !p.rules {
		a.Ask = p.ask
	} else if p.grants(vhost) == nil {
		a.Rules = []auth.Rule{{VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}}
	}
	return a, p.grants(password)
}

// ask refuses only the vhost when that is lost, like a service that has no other checks.
func (p *provider) ask(_ context.Context, _ auth.Credentials, q auth.Question) error {
	switch {
	case q.Kind == auth.KindVHost:
		return p.grants(vhost)
	case q.Op != auth.Read || p.grants(vhost) != nil:
		return p.grants(0)
	}
	return p.grants(map[string]right{"queue": readQueue, auth.KindTopic: readTopic}[q.Kind])
}
