package membership

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// The cluster commits the start of a run and ends it before the node learns of either. The node
// begins the next one, and its data directory has missed nothing.
func TestOwnRunIsNotMissed(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		n := startNode(t, "a")
		n.opts.LastRun = 1
		n.opts.NoteRun = func(run uint64) (err error) {
			if run == 2 {
				_, err = n.meta.Propose(t.Context(), meta.StartNode{Node: "a", Run: run})
				must(t, err)
				_, err = n.meta.Propose(t.Context(), meta.EndOwner{Owner: meta.Owner{Node: "a", Incarnation: run}})
			}
			return err
		}
		must(t, n.beginRun(t.Context(), 0))
		if n.Run().Incarnation != 3 || n.Missed() != 0 {
			t.Errorf("run %d has missed %d, want run 3 and none", n.Run().Incarnation, n.Missed())
		}
	})
}
