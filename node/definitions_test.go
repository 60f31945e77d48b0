package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

const loadedFile = `{
"vhosts": [{"name": "/"}],
"users": [{"name": "boss", "password": "b", "tags": ["administrator"]}],
"permissions": [{"user": "boss", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
"queues": [{"name": "q", "vhost": "/", "durable": true, "auto_delete": false}]}`

func TestUnchangedDefinitionsAreImportedIfAskedFor(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "definitions.json")
	noError(t, os.WriteFile(path, []byte(loadedFile), 0o600))
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Start(t, 1, testcluster.UpgradedFrom(t, meta.Release07), func(c *config.Config) {
			c.Definitions.Load, c.Definitions.SkipIfUnchanged = path, false
		}).Nodes[0]
		for _, finished := range []bool{false, true} {
			if finished {
				noError(t, n.FinishUpgrade(false))
			} else {
				orPanic(n.Broker().Admin().DeleteQueue(t.Context(), "/", "q", false, false))
			}
			noError(t, n.Stop())
			noError(t, n.Start())
			if back := n.Broker().State().Queue("/", "q") != nil; back != finished {
				t.Errorf("the upgrade is finished: %t, and the deleted queue is back: %t", finished, back)
			}
		}
	})
}

// TestLoadDefinitions starts a node with definitions: first a file with a mistake, then a good one,
// then the good one again.
func TestLoadDefinitions(t *testing.T) {
	t.Parallel()
	dir := testdir.New(t)
	path := filepath.Join(dir, "definitions.json")
	cfg := testnode.Config(filepath.Join(dir, "data"))
	cfg.Definitions.Load = path
	log := testlog.New(t)
	write := func(content string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	start := func() *Node {
		t.Helper()
		n, err := Start(t.Context(), cfg, log)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	stop := func(n *Node) {
		t.Helper()
		if err := n.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	write("{\n\"queues\": {}}")
	_, err := Start(t.Context(), cfg, log)
	var wrong definitions.Errors
	if !errors.As(err, &wrong) || wrong[0].Error() != path+":2:11: queues: found an object, want a list" {
		t.Errorf("a bad file: %v", err)
	}

	write(loadedFile)
	n := start()
	s := n.Broker().State()
	if s.Queue("/", "q") == nil || s.User("boss") == nil {
		t.Error("definitions were not loaded")
	}
	if s.User("guest") != nil {
		t.Error("the default user is there beside another administrator")
	}
	if _, err := n.Broker().Admin().DeleteQueue(t.Context(), "/", "q", false, false); err != nil {
		t.Fatal(err)
	}
	stop(n)

	n = start()
	if n.Broker().State().Queue("/", "q") != nil {
		t.Error("content that was loaded before was loaded again")
	}
	stop(n)
}

func TestDefinitionsWaitForFounders(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		path := filepath.Join(testdir.New(t), "definitions.json")
		testmust.Succeed(t, os.WriteFile(path, []byte(loadedFile), 0o600))
		c := testcluster.Start(t, 0)
		nodes := []*testcluster.Node{c.New(), c.New(), c.New()}
		started := make(chan error, len(nodes))
		for i, n := range nodes {
			n.Config.Definitions.Load, n.Config.Queue.DefaultType, n.Config.Cluster.TargetSize = path, "quorum", len(nodes)
			time.AfterFunc(time.Duration(i)*time.Second, func() { started <- n.Start() })
		}
		testmust.Succeed(t, errors.Join(<-started, <-started, <-started))
		s := nodes[0].Broker().State()
		if founders := s.ReplicaGroup(s.Queue("/", "q").Group).Founders; len(founders) != len(nodes) {
			t.Errorf("the queue began with the members %v", founders)
		}
	})
}
