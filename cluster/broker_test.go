package cluster

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/store"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The clock of patterns that backtrack goes on for a second after the last one.
func TestMain(m *testing.M) {
	testwait.Overlap()
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/dlclark/regexp2.runClock"))
}

const node = "n1"

// testNode is a broker with its store on disk, which can be restarted.
type testNode struct {
	t   testing.TB
	dir string
	*Broker
	store *store.Store
	logs  *logBuffer
	conns uint64
	// opened is Options.Opened.
	opened func(*Broker)
	// beforeQueues is Options.BeforeQueues.
	beforeQueues func(context.Context, *Broker)
	// callTimeout is Options.CallTimeout.
	callTimeout time.Duration

	closingMu sync.Mutex
	closing   []string // reasons for which connection 1 was closed
}

// logBuffer collects log lines.
type logBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func startNode(t testing.TB) *testNode {
	t.Helper()
	n := &testNode{t: t, dir: t.TempDir(), logs: new(logBuffer)}
	n.start()
	t.Cleanup(n.stop)
	return n
}

func (n *testNode) start() {
	n.t.Helper()
	log := slog.New(slog.NewTextHandler(n.logs, nil))
	var err error
	if n.store, err = store.Open(store.Options{Dir: filepath.Join(n.dir, "store"), Logger: log}); err != nil {
		n.t.Fatalf("store: %v", err)
	}
	n.Broker, err = Open(context.Background(), Options{
		NodeID:        node,
		Meta:          meta.Options{Dir: filepath.Join(n.dir, "meta"), Bootstrap: true},
		BeforeQueues:  n.beforeQueues,
		Store:         n.store,
		Machine:       testdir.Machine,
		LoopbackUsers: []string{"guest"},
		Logger:        log,
		Opened:        n.opened,
		CallTimeout:   n.callTimeout,
		Host:          closingHost{node: n},
	})
	if err != nil {
		n.t.Fatalf("broker: %v", err)
	}
}

func (n *testNode) stop() {
	n.t.Helper()
	if n.Broker == nil {
		return
	}
	if err := n.Broker.Close(context.Background()); err != nil {
		n.t.Errorf("closing the broker: %v", err)
	}
	if err := n.store.Close(context.Background()); err != nil {
		n.t.Errorf("closing the store: %v", err)
	}
	n.Broker = nil
}

func (n *testNode) restart() {
	n.t.Helper()
	n.stop()
	n.start()
}

// connect opens vhost / as guest.
func (n *testNode) connect() *Access {
	n.t.Helper()
	return n.connectAs("guest")
}

func (n *testNode) connectAs(user string) *Access {
	n.t.Helper()
	n.conns++
	a, err := n.Open(n.identity(user), "/", n.conns)
	if err != nil {
		n.t.Fatalf("open: %v", err)
	}
	return a
}

func (n *testNode) propose(c meta.Command) {
	n.t.Helper()
	if _, err := n.cluster.Propose(n.t.Context(), c); err != nil {
		n.t.Fatalf("%T: %v", c, err)
	}
}

// want fails unless err is the AMQP error with this reply text; "" wants none.
func want(t *testing.T, err error, text string) {
	t.Helper()
	got := ""
	if amqp, ok := errors.AsType[*wire.Error](err); ok {
		got = amqp.Text
	} else if err != nil {
		got = "not an AMQP error: " + err.Error()
	}
	if len(text) > 255 {
		text = text[:255]
	}
	if got != text {
		t.Errorf("got  %q\nwant %q", got, text)
	}
}

var must = testmust.Succeed

// table makes a field table of names and values in turn.
func table(fields ...any) (t wire.Table) {
	for i := 0; i < len(fields); i += 2 {
		var v wire.Value
		switch x := fields[i+1].(type) {
		case string:
			v = wire.String(x)
		case int:
			v = wire.Int32(int32(x))
			if int(int32(x)) != x {
				v = wire.Int64(int64(x))
			}
		case bool:
			v = wire.Bool(x)
		case float64:
			v = wire.Double(x)
		case wire.Value:
			v = x
		}
		t = append(t, wire.Field{Name: fields[i].(string), Value: v})
	}
	return t
}

// receiver takes every delivery and keeps count.
type receiver struct {
	mu        sync.Mutex
	got       int
	cancelled bool
}

func (r *receiver) Reserve(_ *queue.Consumer, n int) int { return n }
func (r *receiver) Unreserve(*queue.Consumer, int)       {}
func (r *receiver) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range pieces {
		r.got += p.Count
	}
}

func (r *receiver) Flush(*queue.Consumer, bool) {}
func (r *receiver) Cancelled(*queue.Consumer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancelled = true
}

// TestTimeForOthers keeps the last third of a node's time to stop from those who wait for other
// nodes.
func TestTimeForOthers(t *testing.T) {
	end := time.Now().Add(3 * time.Hour)
	ctx, cancel := context.WithDeadline(t.Context(), end)
	defer cancel()
	others, stop := peerDeadline(ctx)
	defer stop()
	if deadline, _ := others.Deadline(); end.Sub(deadline).Round(10*time.Minute) != time.Hour {
		t.Errorf("%v of three hours are kept, want one", end.Sub(deadline))
	}
}

// identity logs an existing user in, without a password and without an event.
func (b *Broker) identity(user string) *auth.Identity {
	id, err := b.backends.Login(context.Background(), auth.Credentials{Name: user, Verified: true})
	if err != nil {
		panic(err)
	}
	return id
}

// closingHost notes why connection 1 is closed.
type closingHost struct {
	NoHost
	node *testNode
}

func (h closingHost) CloseConnections(match func(id uint64, vhost, user string) bool, reason error) {
	h.node.closingMu.Lock()
	defer h.node.closingMu.Unlock()
	if match(1, "", "") {
		h.node.closing = append(h.node.closing, reason.Error())
	}
}
