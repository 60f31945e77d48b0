package cluster

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TestRuns has a node begin its runs, among nodes of an older release, too. An attempt that comes
// late does not end the current one.
func TestRuns(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.propose(meta.PutNode{Node: meta.Node{Name: "old", CommandVersion: 2}})
	n.restart()
	if run := n.cluster.Run().Incarnation; run != 2 {
		t.Errorf("run %d beside an old node, want 2", run)
	}
	n.propose(meta.RemoveNode{Node: "old"})
	n.restart()
	c := n.connect()
	if _, err := c.DeclareQueue(QueueSpec{Name: "mine", Exclusive: true}); err != nil {
		t.Fatal(err)
	}
	n.propose(meta.StartNode{Node: node, Run: 3})
	if run := n.State().Node(node).Incarnation; run != 3 || n.State().Queue("/", "mine") == nil {
		t.Errorf("run %d after a late attempt to begin run 3; the exclusive queue: %+v", run, n.State().Queue("/", "mine"))
	}
	c.Close()
}
