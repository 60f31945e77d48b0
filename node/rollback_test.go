package node_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// snapshot copies the data of node i, and returns a function that makes the stopped node use the
// copy. The copy counts the same runs as the original then, like one that was taken in the last run.
func (c *three) snapshot(i int) (rollBack func()) {
	c.t.Helper()
	c.stop(i)
	older := testdir.New(c.t)
	noError(c.t, os.CopyFS(older, os.DirFS(c.Nodes[i].Config.DataDir)))
	c.start(i)
	return func() {
		lock, err := os.ReadFile(filepath.Join(c.Nodes[i].Config.DataDir, "LOCK"))
		noError(c.t, errors.Join(err, os.WriteFile(filepath.Join(older, "LOCK"), lock, 0o600)))
		c.Nodes[i].Config.DataDir = older
	}
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// awaitStamp waits until node by has saved the stamp that node of has now.
func (c *three) awaitStamp(by, of int) {
	c.t.Helper()
	read := func(i int) (r struct {
		Own   uint64
		Peers map[string]uint64
	}) {
		text, _ := os.ReadFile(StampFile(c.Nodes[i].Config.DataDir))
		_ = json.Unmarshal(text, &r) // it may be in the middle of a write
		return r
	}
	var own uint64
	testwait.Until(c.t, "stamp", func() bool { own = read(of).Own; return own > 0 })
	testwait.Until(c.t, "word of the stamp", func() bool { return read(by).Peers[c.id(of)] >= own })
}

// starting is a node whose start may not end.
type starting struct {
	*testcluster.Node
	done   chan struct{}
	before int // length of its log
}

// begin starts node i in the background.
func (c *three) begin(i int) *starting {
	s := &starting{c.Nodes[i], make(chan struct{}), len(c.Nodes[i].Log())}
	go func() {
		defer close(s.done)
		_ = s.Start() // Running tells
	}()
	return s
}

func (s *starting) logged(text string) bool { return strings.Contains(s.Log()[s.before:], text) }

func (s *starting) ended() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// expect takes the next messages from a queue through node i.
func (c *three) expect(i int, queue string, bodies ...string) {
	c.t.Helper()
	ch := c.channel(c.t, i)
	for _, body := range bodies {
		if d, ok, err := ch.Get(queue, true); err != nil || !ok || string(d.Body) != body {
			c.t.Fatalf("queue %s has %q, %v, %v, want %q", queue, d.Body, ok, err, body)
		}
	}
}

// agree waits until all nodes have a stamp of each other, and checks that none finds a fault.
func (c *three) agree() {
	c.t.Helper()
	c.AwaitLinks()
	for i, n := range c.nodes() {
		c.awaitStamp((i+1)%3, i)
		testwait.Until(c.t, "one history", func() bool {
			return len(n.Broker().Cluster().Forks()) == 0 && n.Broker().Cluster().Unfit() == nil && len(n.Broker().Leaders().Replicas().Faults()) == 0
		})
	}
}

// TestRollbackInRunningCluster needs no operator, and the restarts around it raise no alarm.
func TestRollbackInRunningCluster(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		rollBack := q.snapshot(2)
		if r := q.node(2).Broker().Cluster().RolledBack(); r != nil {
			t.Errorf("a restart counts as %+v", r)
		}
		q.channel(t, 0).send("", "q", nil, "a hat")
		q.awaitStamp(0, 2)
		q.awaitStamp(1, 2)
		q.stop(2)
		rollBack()
		q.start(2)
		if r := q.node(2).Broker().Cluster().RolledBack(); r == nil || r.Late {
			t.Errorf("the rollback is %+v", r)
		}
		q.agree()
		q.wait("all are level", 2, "0 1 2")
		q.expect(2, "q", "a hat")
		q.stop(2)
		q.start(2)
		if c := q.node(2).Broker().Cluster(); c.RolledBack() != nil || c.ReplicasStale() {
			t.Errorf("the next start finds %+v, stale replicas: %v", c.RolledBack(), c.ReplicasStale())
		}
	})
}

// TestRollbackIsKnown starts a rolled-back node with one that is behind, but knows of the rollback.
// They must wait for the third, which has the only copy of a confirmed change.
func TestRollbackIsKnown(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		rollBack := q.snapshot(2)
		q.awaitStamp(1, 2)
		q.stop(1)
		ch := q.channel(t, 0)
		ch.declare("late", nil)
		ch.send("", "late", nil, "a coat")
		ch.send("", "q", nil, "a hat")
		q.stop(2)
		q.stop(0)
		rollBack()

		behind, older := q.begin(1), q.begin(2)
		testwait.Until(t, "a fence, or a leader", func() bool { return older.ended() || older.logged("neither votes nor leads") })
		if older.ended() || behind.ended() {
			t.Fatal("the two nodes have elected a leader")
		}
		q.start(0)
		for _, s := range []*starting{behind, older} {
			testwait.Until(t, "start", s.Running)
		}
		q.agree()
		testwait.Until(t, "end of the replica's fence", func() bool { return older.logged(fmt.Sprintf(`may lead again" group=%d`, q.group)) })
		q.expect(2, "late", "a coat")
		q.expect(2, "q", "a hat")
	})
}
