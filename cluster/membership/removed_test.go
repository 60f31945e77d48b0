package membership

import (
	"errors"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// TestRemovedNodeStaysAway has the cluster remove a node that it took for dead before: the node
// must not begin another run and be a member of the metadata again.
func TestRemovedNodeStaysAway(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		const node = "a"
		n := startNode(t, node)
		run := n.Run()
		for _, c := range []meta.Command{meta.EndOwner{Owner: run}, meta.RemoveNode{Node: node, Force: true}} {
			_, err := n.Meta().Propose(t.Context(), c)
			must(t, err)
		}
		n.revive(run)
		if n.State().Node(node) != nil {
			t.Error("the node is there again")
		}
		if err := n.beginRun(t.Context(), run.Incarnation); !errors.Is(err, ErrRemoved) {
			t.Errorf("another run: %v", err)
		}
	})
}
