package membership

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/peer"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.Overlap()
	goleak.VerifyTestMain(m)
}

// testNode is a node without queues and clients.
type testNode struct {
	*Cluster
	address string
	service *peer.Service
	running atomic.Bool // states take effect on links
	// holding is locked while nothing takes effect any more, but for one last change.
	holding tasks.Mutex
	disk    testDisk
}

// testDisk delays the writes of the metadata log while it is locked.
type testDisk struct {
	machine.Simulator
	tasks.Mutex
	waiting atomic.Bool
}

func (d *testDisk) AwaitDisk() {
	d.waiting.Store(true)
	d.Lock()
	defer d.Unlock()
	d.waiting.Store(false)
}

// startNode starts a node that joins those at the given addresses, or makes a cluster if there are
// none.
func startNode(t *testing.T, name string, join ...string) *testNode {
	t.Helper()
	return startWithTimeout(t, 5*time.Second, name, join...)
}

// startWithTimeout is startNode with a NodeTimeout.
func startWithTimeout(t *testing.T, timeout time.Duration, name string, join ...string) *testNode {
	t.Helper()
	n, host := new(testNode), testbubble.NewMachine()
	n.disk.Simulator = host.Simulator
	log := slog.New(slog.DiscardHandler)
	listener, err := network.Listen(network.Options{Node: name, Name: name, Listen: "127.0.0.1:0", Secret: []byte("the secret of tests"), Logger: log,
		Machine: host,
		ClusterID: func() string {
			if n.Cluster == nil {
				return ""
			}
			return n.ID()
		}})
	must(t, err)
	n.address = listener.Advertised()
	n.Cluster = New(Options{
		NodeID: name, Node: meta.Node{DisplayName: name}, Network: listener, Formation: Formation{Join: join}, Tasks: tasks.New(),
		Meta:          meta.Options{NodeID: name, Dir: t.TempDir(), OnApply: n.apply, Machine: machine.Machine{Simulator: &n.disk}, Logger: log},
		CommitTimeout: 500 * time.Millisecond, NodeTimeout: timeout, Logger: log,
	})
	n.service = peer.NewService(peer.ServiceOptions{Queue: func(uint64) queue.Handle { return nil }, OnNotice: n.Noticed, Logger: log})
	listener.OnStream(func(node string, c net.Conn) { _ = n.service.Serve(node, c) })
	links := peer.NewLinks(peer.Options{Node: name, Dial: listener.Dial, OnLink: n.Linked, Logger: log})
	must(t, n.Open(t.Context(), testLinks{links, n.service}))
	n.running.Store(true)
	n.Watch()
	t.Cleanup(n.stop)
	return n
}

// testLinks are the links of a testNode.
type testLinks struct {
	*peer.Links
	service *peer.Service
}

func (l testLinks) Serves(node string) bool { return l.service.Serves(node) }

func (l testLinks) Close() {
	l.Links.Close()
	l.service.Close()
}

// apply makes a state take effect.
func (n *testNode) apply(_, s *meta.State, _ []meta.Change) {
	n.SetState(s)
	if n.running.Load() {
		n.Follow(s)
		if self := s.Node(n.NodeID()); self != nil {
			n.Ended(self)
		}
	}
	n.holding.Lock()
	defer n.holding.Unlock()
}

// stop ends the node. It may be called again.
func (n *testNode) stop() {
	if !n.tasks.Refuse() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Patience)
	defer cancel()
	n.EndRun(ctx, n.tasks.Close(ctx, n.tasks.Cancel))
	_ = n.Close(ctx, ctx)
}

var must = testmust.Succeed
