package leadership

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestFirstHandleDuringMove has a node make its handle when a move has taken effect there, but the
// metadata group still shows the old leader. No later change would correct that handle.
func TestFirstHandleDuringMove(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, c, q := startThree(t)
		testwait.Until(t, "c to publish its state", func() bool { return c.cluster.Meta().State().Index() == a.cluster.State().Index() })
		c.holding.Lock()
		moved := make(chan error, 1)
		go func() { moved <- a.MoveQueue(t.Context(), "v", "q", "b") }()
		testwait.Until(t, "the move to take effect", func() bool { return c.cluster.State().QueueByID(q.ID).Leader == "b" })
		u := c.Handle(q).(*usedQueue)
		leader := u.def.Leader
		c.holding.Unlock()
		must(t, <-moved)
		if leader != b.cluster.NodeID() {
			t.Fatalf("the handle follows %s, want b", leader)
		}
		a.stop()
		publish(t, u, 1)
	})
}
