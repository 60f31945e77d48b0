package protocols

import (
	"context"
	"fmt"
	"net/url"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	made, err := certs.Create(certs.Request{Dir: dir, Nodes: []string{"far"}, Clients: []string{"guest"}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	testmust.Succeed(t, err)
	s := startShovelSite(t, func(c *config.Config) {
		c.Links.SecretsDir, c.AMQP.Mechanisms = dir, []string{"PLAIN", "EXTERNAL"}
		c.AMQP.TLS = config.TLS{Listen: []string{"127.0.0.1:0"}, UserFrom: "cn", ServerTLS: config.ServerTLS{Cert: made.Nodes[0].Cert, Key: made.Nodes[0].Key, CA: made.CA,
			ClientCerts: config.ClientCertsRequest, MinVersion: "1.2"}}
	})
	mutual := url.Values{"cacertfile": {made.CA}, "certfile": {made.Clients[0].Cert}, "keyfile": {made.Clients[0].Key}, "auth_mechanism": {"external"}}.Encode()
	next := s.consume("to")
	for query, failure := range map[string]string{
		"": "failed to verify certificate", "verify=verify_none": "", mutual: "", mutual + "&server_name_indication=other": "not other",
	} {
		if s.set(keys{"dest-uri": "amqps://" + s.TLSAddrs()[0] + "?" + query}); failure != "" {
			s.await(link.Failed, failure)
			continue
		}
		s.await(link.Running, "")
		s.publish("", "from", numbered(3)...)
		s.expect(next, 3)
	}
}

func TestAlarm(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s, far := startShovelSite(t), startShovelSite(t)
		s.set(keys{"dest-uri": "amqp://" + far.Addrs()[0], "src-prefetch-count": 1})
		s.await(link.Running, "")
		far.Links().Server.Blocked("low on patience")
		s.publish("", "from", numbered(3)...)
		s.await(link.Blocked, "low on patience")
		far.Links().Server.Unblocked()
		far.expect(far.consume("to"), 3)
		s.await(link.Running, "")
	})
}

// TestPumpsShareAConnection uses the ends as a migration does.
func TestPumpsShareAConnection(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		dial := func(text string) link.Conn {
			u, err := link.ParseURI(text)
			s.must(err)
			c, err := s.Links().Dial(t.Context(), []link.URI{u}, link.DialOptions{Author: administrator})
			s.must(err)
			t.Cleanup(c.Close)
			return c
		}
		from, to := dial(s.uri), dial("amqp://")
		ctx, stop := context.WithCancel(t.Context())
		var pumps sync.WaitGroup
		defer pumps.Wait()
		defer stop()
		for i := range 10 {
			q, err := link.EnsureQueue(ctx, from, wire.QueueDeclare{Queue: fmt.Sprint(i), Durable: true})
			s.must(err)
			s.must(s.ch.QueueBind(q.Queue, "key", "amq.direct", false, nil))
			p := link.Pump{Transform: func(m *link.Message) (bool, error) { m.Queue = "to"; return true, nil }}
			p.Source, err = from.Source(ctx, link.Subscription{Queue: q.Queue})
			s.must(err)
			p.Sink, err = to.Sink(ctx)
			s.must(err)
			pumps.Go(func() {
				if err := p.Run(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		s.publish("amq.direct", "key", amqp.Publishing{Headers: amqp.Table{"CC": []any{"from"}}})
		next := s.consume("to")
		for range 10 {
			if d := next(); d.Exchange != "amq.direct" || d.RoutingKey != "key" {
				t.Fatalf("got %+v, want the original exchange and key", d)
			}
		}
		s.holds("from", 0)
	})
}
