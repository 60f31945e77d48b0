package amqp091

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// One broker with its store serves all tests; each has a server of its own, and uses exclusive
// queues.
var node *cluster.Broker

var protocol, _ = New(Options{})

// observed lets a test see, or replace, the client of each connection.
type observed struct {
	*Protocol
	wrap func(*conn) frontend.Client
}

func (o observed) NewClient(c *frontend.Conn) frontend.Client {
	return o.wrap(o.Protocol.NewClient(c).(*conn))
}

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "server-test")
	check(err)
	broker, stop, err := testnode.OpenBroker(dir, slog.New(slog.DiscardHandler))
	check(err)
	node = broker
	code := m.Run()
	check(stop())
	check(os.RemoveAll(dir))
	if code == 0 {
		check(goleak.Find())
	}
	os.Exit(code)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// testBroker is the real broker, with a gate in front of DeclareQueue.
type testBroker struct {
	*cluster.Broker
	gate *gate
}

func (b testBroker) Open(u *auth.Identity, vhost string, id uint64) (*cluster.Access, error) {
	gated := *u
	gated.Grants = gatedGrants{u.Grants, b.gate}
	return b.Broker.Open(&gated, vhost, id)
}

// gate stops declarations of a queue named "slow" until it is opened.
type gate struct {
	open  chan struct{}
	waits chan struct{} // gets a value when a declaration has arrived
}

type gatedGrants struct {
	auth.Grants
	gate *gate
}

func (g gatedGrants) Allows(op auth.Operation, r auth.Resource) bool {
	if op == auth.Configure && r.Name == "slow" {
		g.gate.waits <- struct{}{}
		<-g.gate.open
	}
	return g.Grants.Allows(op, r)
}

// testServer is a server on loopback.
type testServer struct {
	*frontend.Server
	testfront.Endpoint
	gate   *gate
	logs   *testfront.LogLines
	latest atomic.Pointer[conn]
}

func startServer(t *testing.T, o frontend.Options) *testServer {
	t.Helper()
	if o.LoginDelay == 0 {
		o.LoginDelay = 20 * time.Millisecond
	}
	s := &testServer{gate: &gate{open: make(chan struct{}), waits: make(chan struct{}, 8)}, logs: new(testfront.LogLines)}
	var err error
	s.Server, err = frontend.New(o, testBroker{node, s.gate}, slog.New(slog.NewTextHandler(s.logs, nil)))
	if err != nil {
		t.Fatal(err)
	}
	p := observed{protocol, func(c *conn) frontend.Client {
		s.latest.Store(c)
		return c
	}}
	if err := s.Listen(t.Context(), p, nil, "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	s.Endpoint = testfront.Endpoint{T: t, Addr: s.Addrs("AMQP", false)[0].String()}
	t.Cleanup(func() {
		select {
		case <-s.gate.open:
		default:
			close(s.gate.open)
		}
		// Clients are gone or do not care: no use waiting for them.
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(ctx, "end of test")
		if t.Failed() {
			t.Log(s.logs.String())
		}
	})
	return s
}
