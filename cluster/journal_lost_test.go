package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// replicas returns where the node has the logs of quorum queues.
func (n *testNode) replicas() string { return filepath.Join(n.dir, "meta", "replicas") }

// ready waits until the node leads a quorum queue.
func (n *testNode) ready(name string) {
	n.t.Helper()
	testwait.Until(n.t, "leader of "+name, func() bool { return n.Leaders().Replicas().Leader(n.queue(name).Group) == node })
}

// TestJournalLostAlone deletes the logs of quorum queues of a node that is alone. It runs on
// without these queues, and can have others once they are deleted.
func TestJournalLostAlone(t *testing.T) {
	t.Parallel() // it waits
	n := startNode(t)
	n.declareQuorum("q")
	n.ready("q")
	n.stop()
	must(t, os.RemoveAll(n.replicas()))
	n.start()
	trouble := func() error { return n.Leaders().Replicas().Trouble() }
	testwait.Until(t, "word of the loss", func() bool { return trouble() != nil })
	if err := trouble(); !errors.Is(err, journal.ErrDamaged) {
		t.Errorf("the trouble is %v", err)
	}
	n.propose(meta.DeleteQueue{VHost: "/", Name: "q", ID: n.queue("q").ID}) // a client would wait for a leader first
	n.restart()
	n.declareQuorum("next")
	n.ready("next")
	if err := trouble(); err != nil {
		t.Error(err)
	}
}

// TestJournalLostBeforeUse deletes them where no quorum queue is left, and before the next one:
// nothing is missing.
func TestJournalLostBeforeUse(t *testing.T) {
	t.Parallel() // it waits
	n := startNode(t)
	for range 2 {
		n.declareQuorum("q")
		n.ready("q")
		if _, err := n.connect().DeleteQueue("q", false, false); err != nil {
			t.Fatal(err)
		}
		n.stop()
		must(t, os.RemoveAll(n.replicas()))
		n.start()
	}
}

// TestJournalWithoutMark starts a node whose logs have no mark beside the metadata: an older
// release has made them, or a crash came before the mark. They get one.
func TestJournalWithoutMark(t *testing.T) {
	t.Parallel() // it waits
	n := startNode(t)
	mark := filepath.Join(n.dir, "meta", "has-replicas")
	if _, err := os.Stat(mark); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a node without quorum queues has a mark: %v", err)
	}
	n.declareQuorum("q")
	n.ready("q")
	n.stop()
	must(t, os.Remove(mark))
	n.start()
	n.ready("q")
	if _, err := os.Stat(mark); err != nil {
		t.Error(err)
	}
}

func (n *testNode) declareQuorum(name string) {
	n.t.Helper()
	if _, err := n.connect().DeclareQueue(quorumSpec(name)); err != nil {
		n.t.Fatal(err)
	}
}
