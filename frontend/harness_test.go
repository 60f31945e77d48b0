package frontend

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/cluster"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// One broker with its store serves all tests; each has a server of its own, and uses exclusive
// queues.
var node *cluster.Broker

// AMQP is the protocol that the tests speak. amqp091 imports this package, so the external test
// package sets it.
var AMQP Protocol

// testDir is gone after the tests.
var testDir string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "server-test")
	check(err)
	testDir = dir
	broker, stop, err := testnode.OpenBroker(dir, slog.New(slog.DiscardHandler))
	check(err)
	node = broker
	testwait.Overlap()
	testwait.RapidChecks(100)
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

// testServer is a server on loopback.
type testServer struct {
	*Server
	testfront.Endpoint
	logs *testfront.LogLines
}

// servers gives each server its own range of connection IDs: the broker knows the owner of an
// exclusive queue only by its ID.
var servers atomic.Uint64

func startServer(t *testing.T, o Options) *testServer {
	t.Helper()
	if o.LoginDelay == 0 {
		o.LoginDelay = 20 * time.Millisecond
	}
	s := &testServer{logs: new(testfront.LogLines)}
	var err error
	s.Server, err = New(o, node, slog.New(slog.NewTextHandler(s.logs, nil)))
	if err != nil {
		t.Fatal(err)
	}
	s.nextID.Store(servers.Add(1) << 20)
	if err := s.Listen(t.Context(), AMQP, nil, "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	s.Endpoint = testfront.Endpoint{T: t, Addr: s.Addrs("AMQP", false)[0].String()}
	t.Cleanup(func() {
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
