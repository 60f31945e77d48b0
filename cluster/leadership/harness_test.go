package leadership

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.Overlap()
	goleak.VerifyTestMain(m)
}

// testNode is a node without clients. Tests declare its queues directly in the metadata.
type testNode struct {
	*Leaders
	address string
	logs    *logBuffer
	disk    *disk

	mu      sync.RWMutex // held while a state takes effect
	running bool         // states take effect on queues
	// holding, while locked, blocks the node after it has applied one more metadata change.
	holding tasks.Mutex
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

// disk is a Log whose writes can be blocked.
type disk struct {
	Log
	mu      sync.Mutex
	stuck   bool
	waiting []*block.Op
	asked   bool                 // Recovered was called
	keeps   func(id uint64) bool // what DropUnknown was given
}

func (d *disk) DropUnknown(known func(id uint64) bool) {
	d.keeps = known
	d.Log.DropUnknown(known)
}

func (d *disk) Recovered() map[uint64]*block.Recovered {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = true
	return d.Log.Recovered()
}

func (d *disk) Submit(op *block.Op) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stuck {
		d.waiting = append(d.waiting, op)
	} else {
		d.Log.Submit(op)
	}
}

func (d *disk) hold(stuck bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stuck = stuck
	for _, op := range d.waiting {
		d.Log.Submit(op)
	}
	d.waiting = nil
}

// testEngine implements Engine.
type testEngine struct{ queue *queue.Queue }

func (e testEngine) Running() groups.Engine { return e.queue }
func (e testEngine) Use() (uint64, int64)   { return 0, 0 }

// makeNode makes a node that joins those at the given addresses, or makes a cluster if there are
// none. It has not started yet.
func makeNode(t *testing.T, name string, join ...string) *testNode {
	t.Helper()
	n := &testNode{logs: new(logBuffer)}
	log := slog.New(slog.NewTextHandler(n.logs, nil))
	host := testbubble.NewMachine()
	var cluster *membership.Cluster
	listener, err := network.Listen(network.Options{Node: name, Name: name, Listen: "127.0.0.1:0", Secret: []byte("the secret of tests"), Logger: log,
		Machine: host,
		ClusterID: func() string {
			if cluster == nil {
				return ""
			}
			return cluster.ID()
		}})
	must(t, err)
	n.address = listener.Advertised()
	messages, err := store.Open(store.Options{Dir: filepath.Join(t.TempDir(), "store"), Machine: host, Logger: log})
	must(t, err)
	t.Cleanup(func() { must(t, messages.Close(context.Background())) })
	n.disk = &disk{Log: messages}
	tasks := tasks.New()
	cluster = membership.New(membership.Options{
		NodeID: name, Node: meta.Node{DisplayName: name}, Network: listener, Formation: membership.Formation{Join: join}, Tasks: tasks,
		Meta:          meta.Options{NodeID: name, Dir: t.TempDir(), OnApply: n.apply, Machine: host, Logger: log},
		CommitTimeout: 500 * time.Millisecond, NodeTimeout: 5 * time.Second, Logger: log,
	})
	n.Leaders = New(Options{
		Machine: host,
		Cluster: cluster, Tasks: tasks, Store: n.disk, CommitTimeout: 500 * time.Millisecond, Logger: log,
		Effect: &n.mu, ReplicaDir: t.TempDir(), ReplicaMark: filepath.Join(t.TempDir(), "mark"),
		Host: noHost{}, Groups: groups.Settings{PublishTimeout: testwait.Patience},
		NewEngine: func(q *meta.Queue, o queue.Options) Engine {
			o.ID, o.Name, o.Durable, o.Logger = q.ID, q.Name, q.Durable, log
			return testEngine{queue.New(o)}
		},
		Settled:  func(context.Context, uint64) {},
		Deletion: func(q *meta.Queue) meta.DeleteQueue { return meta.DeleteQueue{VHost: q.VHost, Name: q.Name, ID: q.ID} },
	})
	t.Cleanup(n.stop)
	return n
}

// startNode makes a node and starts it.
func startNode(t *testing.T, name string, join ...string) *testNode {
	t.Helper()
	n := makeNode(t, name, join...)
	must(t, n.cluster.Open(t.Context(), n.Links()))
	n.mu.Lock()
	_, err := n.Recover(n.cluster.State(), "")
	n.running = true
	n.mu.Unlock()
	must(t, err)
	n.cluster.Watch()
	return n
}

// apply makes a state take effect.
func (n *testNode) apply(_, s *meta.State, changes []meta.Change) {
	n.mu.Lock()
	if n.running {
		n.cluster.Follow(s)
		for _, c := range changes {
			if q, ok := c.Entity().(*meta.Queue); ok {
				if was, ok := c.Before.(*meta.Queue); ok && !c.Deleted() && (was.Leader != q.Leader || was.Generation != q.Generation) {
					n.Change(was, q, s.Index())
				} else if c.Deleted() {
					n.Drop(q, false)
				} else {
					n.Start(q)
				}
			}
		}
		n.Review(s)
	}
	n.cluster.SetState(s)
	if n.running {
		n.FollowGroups(s)
	}
	n.mu.Unlock()
	n.holding.Lock()
	defer n.holding.Unlock()
}

// startPair starts two nodes, of which the first leads a queue.
func startPair(t *testing.T) (a, b *testNode, q *meta.Queue) {
	t.Helper()
	a = startNode(t, "a")
	b = startNode(t, "b", a.address)
	testwait.Until(t, "links", func() bool { return a.cluster.Reachable("b") && b.cluster.Reachable("a") })
	for _, c := range []meta.Command{
		meta.PutVHost{VHost: meta.VHost{Name: "v"}},
		meta.DeclareQueue{Queue: meta.Queue{VHost: "v", Name: "q", Type: "classic", Durable: true, Leader: "a"}},
	} {
		_, err := a.cluster.Propose(t.Context(), c)
		must(t, err)
	}
	return a, b, a.cluster.State().Queue("v", "q")
}

// startThree is startPair with a third node.
func startThree(t *testing.T) (a, b, c *testNode, q *meta.Queue) {
	t.Helper()
	a, b, q = startPair(t)
	c = startNode(t, "c", a.address)
	testwait.Until(t, "links", func() bool {
		return len(a.cluster.Reached()) == 2 && len(b.cluster.Reached()) == 2 && len(c.cluster.Reached()) == 2
	})
	return a, b, c, q
}

// hold locks holding and commits one change, after which n applies no more metadata.
func (n *testNode) hold(t *testing.T, by *testNode) {
	t.Helper()
	n.holding.Lock()
	_, _ = by.cluster.Propose(t.Context(), meta.PutVHost{VHost: meta.VHost{Name: "last"}})
	testwait.Until(t, "the last change", func() bool { return n.cluster.State().VHost("last") != nil })
}

// beginStop stops the node in the background.
func (n *testNode) beginStop() (ended <-chan struct{}) {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		n.stop()
	}()
	return stopped
}

// stop ends the node. It may be called again.
func (n *testNode) stop() {
	if !n.tasks.Refuse() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Patience)
	defer cancel()
	patience, done := context.WithTimeout(ctx, 500*time.Millisecond)
	defer done()
	calm := n.tasks.Close(patience, n.CancelWaits)
	if n.cluster.State() != nil {
		n.cluster.EndRun(ctx, calm)
	}
	n.mu.Lock()
	n.running = false
	n.mu.Unlock()
	n.Stop()
	_ = n.cluster.Close(ctx, ctx)
}

var must = testmust.Succeed

// publish gives a queue messages and waits until it has them.
func publish(t *testing.T, h queue.Handle, count int) {
	t.Helper()
	var b block.Block
	for range count {
		b.Append(&block.Record{Flags: block.Persistent, RoutingKey: []byte("k"), Body: []byte("body")})
	}
	refused := make(chan []uint64, 1)
	batch := &queue.Batch{First: 1, Last: uint64(count), Complete: func(b *queue.Batch) { refused <- b.Refused() }}
	batch.Add()
	h.Publish(&queue.Publication{Block: b, Batch: batch})
	if r := <-refused; len(r) > 0 {
		t.Fatalf("refused %v", r)
	}
}

// receiver takes every delivery.
type receiver struct{}

func (receiver) Reserve(_ *queue.Consumer, n int) int   { return n }
func (receiver) Unreserve(*queue.Consumer, int)         {}
func (receiver) Deliver(*queue.Consumer, []queue.Piece) {}
func (receiver) Flush(*queue.Consumer, bool)            {}
func (receiver) Cancelled(*queue.Consumer)              {}

type noHost struct{}

func (noHost) CloseConnections(func(uint64, string, string) bool, error) {}
func (noHost) Refuse(bool)                                               {}
func (noHost) Draining(context.Context)                                  {}
func (noHost) Removed(error)                                             {}
