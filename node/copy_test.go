package node_test

import (
	"os"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestOlderCopy starts a node with a copy of its data that was made before its queue has moved away
// and back: the node says that messages are missing, and the next start in order has nothing to
// say.
func TestOlderCopy(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 2)
		ch.declare("orders", nil)
		ch.send("", "orders", nil, "a hat")
		home := c.id(2)
		c.stop(2)
		data := c.Nodes[2].Config.DataDir
		older := t.TempDir()
		if err := os.CopyFS(older, os.DirFS(data)); err != nil {
			t.Fatal(err)
		}
		missed := func() uint64 {
			c.start(2)
			c.AwaitLinks()
			return c.node(2).Broker().Cluster().Missed()
		}
		if n := missed(); n != 0 {
			t.Errorf("%d runs are missed after a restart", n)
		}
		for _, to := range []string{c.id(0), home} {
			testwait.Until(t, "move", func() bool { return c.node(0).Broker().Leaders().MoveQueue(t.Context(), "/", "orders", to) == nil })
			testwait.Until(t, "end of the move", func() bool { return c.state().Queue("/", "orders").Leader == to })
		}
		c.channel(t, 0).send("", "orders", nil, "a coat")
		c.stop(2)

		c.Nodes[2].Config.DataDir = older
		if n := missed(); n != 1 {
			t.Errorf("%d runs are missed with an older copy, want 1", n)
		}
		c.stop(2)
		if n := missed(); n != 0 {
			t.Errorf("%d runs are missed after a restart", n)
		}
	})
}
