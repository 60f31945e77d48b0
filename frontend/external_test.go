package frontend

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// amendingBroker passes each accepted login to a function.
type amendingBroker struct {
	Broker
	amend func(*auth.Identity)
}

func (b amendingBroker) Login(ctx context.Context, c auth.Credentials) (*auth.Identity, error) {
	id, err := b.Broker.Login(ctx, c)
	if err == nil {
		b.amend(id)
	}
	return id, err
}

func (s *testServer) amendLogins(f func(*auth.Identity)) {
	s.mu.Lock() // orders the write before the start of the next connection
	defer s.mu.Unlock()
	s.broker = amendingBroker{s.broker, f}
}

func TestWaitingLoginsLeaveRoom(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{MaxHandshakes: 1})
	var logins atomic.Int32
	answered := make(chan struct{})
	answer := sync.OnceFunc(func() { close(answered) })
	defer answer()
	var waiting [2]*testfront.Client
	s.amendLogins(func(*auth.Identity) {
		if int(logins.Add(1)) <= len(waiting) {
			<-answered
		}
	})
	for i := range waiting {
		c := s.Dial()
		c.Raw([]byte(wire.ProtocolHeader))
		testfront.Expect[*wire.ConnectionStart](c, 0)
		c.Send(0, testfront.StartOk())
		testwait.Until(t, "the login waits", func() bool { return int(logins.Load()) > i })
		waiting[i] = c
	}
	s.Open()
	answer()
	for _, c := range waiting {
		testfront.Expect[*wire.ConnectionTune](c, 0)
		check(c.Conn.Close())
	}
	testwait.Until(t, "all places are free", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.handshakes == 0 && s.aside.Used() == 0
	})
}

// wildcardGrants refuse each key that is checked, but need no check on amq.topic until revoked.
type wildcardGrants struct {
	auth.Grants
	revoked *atomic.Bool
}

func (wildcardGrants) AllowsTopic(auth.Operation, auth.Resource, []byte) bool { return false }

func (g wildcardGrants) AllowsAllTopics(_ auth.Operation, exchange auth.Resource) bool {
	return exchange.Name == "amq.topic" && !g.revoked.Load()
}

func TestTopicWildcard(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{})
	var revoked atomic.Bool
	s.amendLogins(func(id *auth.Identity) {
		*id = auth.Identity{Name: "ann", Backend: "other", Grants: wildcardGrants{id.Grants, &revoked}}
	})
	refused := func(c *testfront.Client, exchange string) {
		c.ExpectClose(1, "ACCESS_REFUSED - write access to topic 'b' in exchange '"+exchange+"' in vhost '/' refused for user 'ann'", wire.KeyBasicPublish)
	}
	c := s.OpenChannel()
	c.Send(1, &wire.ExchangeDeclare{Exchange: t.Name(), Type: "topic"})
	testfront.Expect[*wire.ExchangeDeclareOk](c, 1)
	c.Raw(append(testfront.Publish(1, "amq.topic", "a", "x"), testfront.Publish(1, t.Name(), "b", "x")...))
	refused(c, t.Name())

	c = s.OpenChannel()
	c.Raw(testfront.Publish(1, "amq.topic", "a", "x"))
	c.Sync(1)
	revoked.Store(true)
	c.Raw(testfront.Publish(1, "amq.topic", "b", "x"))
	refused(c, "amq.topic")
}

func TestRefusedLoginGivesUpItsPlace(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{MaxHandshakes: 1, LoginDelay: time.Hour, HandshakeTimeout: time.Hour})
	c := s.Dial()
	c.Raw([]byte(wire.ProtocolHeader))
	testfront.Expect[*wire.ConnectionStart](c, 0)
	c.Send(0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: []byte("\x00guest\x00wrong"), Locale: "en_US"})
	testwait.Until(t, "the refusal", func() bool { return s.Stats().LoginsRefused == 1 && s.aside.Used() == 0 })
	s.Open()
	c.ExpectEnd()
}
