package node_test

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestUnusedWithoutMajority has an auto-delete queue lose its consumer just when the leader of the
// metadata has lost its majority, and get another one. It must not be deleted with what was
// confirmed since, once there is a majority again.
func TestUnusedWithoutMajority(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.lead(0)
		ch := c.channel(t, 0)
		_, err := ch.QueueDeclare("auto", true, true, false, false, nil)
		ch.must(err)
		ch.consume("auto", "first")
		c.stop(2)
		c.Firewall(c.Nodes[1])
		ch.must(ch.Cancel("first", false))
		meta := c.node(0).Broker().Meta()
		testwait.Until(t, "no leader", func() bool { return meta.Leader() == "" })
		ch.consume("auto", "second")
		ch.send("", "auto", nil, "confirmed")
		c.Heal()
		ch.must(meta.ReadIndex(t.Context()))
		if c.node(0).Broker().State().Queue("/", "auto") == nil {
			t.Error("the queue was deleted while it had a consumer")
		}
	})
}
