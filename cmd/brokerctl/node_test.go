package main

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// testNode is a real node in this process, with its data and its socket in dir.
type testNode struct {
	name, dir, amqp string
	node            *node.Node
}

// shared is the cluster of three nodes that the tests share. It is started when the first test
// needs it.
var shared struct {
	dir   string
	nodes []*testNode
	err   error
	once  sync.Once
}

func TestMain(m *testing.M) {
	testwait.Overlap()
	meta.UseCheapHashes()
	testdir.PreferMemory()
	dir, err := os.MkdirTemp("", "brokerctl-*")
	if err != nil {
		panic(err)
	}
	shared.dir = dir
	// Nothing of whoever runs the tests may matter.
	for _, name := range os.Environ() {
		if strings.HasPrefix(name, "BROKERCTL_") {
			name, _, _ = strings.Cut(name, "=")
			_ = os.Unsetenv(name)
		}
	}
	_ = os.Setenv("BROKERCTL_CONFIG", filepath.Join(dir, "brokerctl.yaml"))
	debug.SetGCPercent(400) // each of thousands of command lines builds all commands
	code := m.Run()
	var stopping sync.WaitGroup
	failed := make(chan error, len(shared.nodes))
	for _, n := range shared.nodes {
		stopping.Go(func() { failed <- n.stop() })
	}
	stopping.Wait()
	close(failed)
	for err := range failed {
		if err != nil && code == 0 {
			println("shutdown:", err.Error())
			code = 1
		}
	}
	_ = os.RemoveAll(dir)
	if code == 0 {
		if err := goleak.Find(); err != nil {
			println(err.Error())
			code = 1
		}
	}
	os.Exit(code)
}

// startCluster returns the nodes that the tests share, node1 to node3.
func startCluster(t *testing.T) []*testNode {
	t.Helper()
	shared.once.Do(func() {
		var seeds []string
		for _, name := range []string{"node1", "node2", "node3"} {
			n, err := newNode(name, filepath.Join(shared.dir, name), seeds...)
			if err != nil {
				shared.err = err
				return
			}
			shared.nodes = append(shared.nodes, n)
			seeds = []string{n.clusterAddress()}
		}
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.nodes
}

// startNode returns a node of the cluster, for tests that need no more.
func startNode(t *testing.T) *testNode {
	t.Helper()
	return startCluster(t)[0]
}

// newNode starts a node, alone or as a member of the cluster of others.
func newNode(name, dir string, join ...string) (*testNode, error) {
	cfg := testnode.Config(dir)
	cfg.Node.Name, cfg.Admin.Listen, cfg.Cluster.Join = name, "127.0.0.1:0", join
	cfg.Store.MinFree, cfg.Store.Sync = 0, config.SyncOS
	n, err := testnode.Open(node.Start, cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return &testNode{name: name, dir: dir, amqp: n.Addrs()[0], node: n}, nil
}

func (n *testNode) stop() error { return testnode.Close(n.node) }

// clusterAddress is where other nodes reach it.
func (n *testNode) clusterAddress() string {
	b := n.node.Broker()
	return b.State().Node(b.NodeID()).Address
}

// result is what a command line did.
type result struct {
	out, errs string
	code      int
}

// runWith runs a command line as it is.
func runWith(stdin string, args ...string) result {
	var out, errs bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	code := run(ctx, append([]string{"brokerctl"}, args...), strings.NewReader(stdin), &out, &errs)
	return result{out.String(), errs.String(), code}
}

// here adds where the node is.
func (n *testNode) here(args []string) []string {
	return append([]string{"--data-dir", n.dir}, args...)
}

// unsettled says that the cluster could not do it at the moment: on a busy machine the leader of
// the metadata may change at any time.
func (r result) unsettled() bool {
	return r.code == client.ExitUnavailable || r.code == client.ExitTemporary
}

// must runs a command line that has to work, on this node.
func (n *testNode) must(t *testing.T, args ...string) string {
	t.Helper()
	r := runWith("", n.here(args)...)
	for tries := 0; r.unsettled() && tries < 20; tries++ {
		time.Sleep(100 * time.Millisecond)
		r = runWith("", n.here(args)...)
	}
	if r.code != 0 {
		t.Fatalf("brokerctl %s: exit code %d\n%s%s", strings.Join(args, " "), r.code, r.out, r.errs)
	}
	return r.out
}
