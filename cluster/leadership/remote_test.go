package leadership

import (
	"errors"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// TestLedElsewhere asks a node for a queue that another node leads. The answer must differ from
// that for a deleted queue.
func TestLedElsewhere(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		n := startNode(t, "a")
		for _, c := range []meta.Command{
			meta.PutVHost{VHost: meta.VHost{Name: "v"}},
			meta.PutNode{Node: meta.Node{Name: "b"}},
			meta.DeclareQueue{Queue: meta.Queue{VHost: "v", Name: "far", Type: "classic", Durable: true, Leader: "b"}},
		} {
			_, err := n.cluster.Propose(t.Context(), c)
			must(t, err)
		}
		far := n.cluster.State().Queue("v", "far").ID
		if h, err := n.AwaitLed(t.Context(), far); h != nil || !errors.Is(err, errNotLed) {
			t.Errorf("another node asks for the queue: %v, %v; want %v", h, err, errNotLed)
		}
		if h, err := n.AwaitLed(t.Context(), 1<<40); h != nil || err != nil {
			t.Errorf("another node asks for a queue that was deleted: %v, %v; want nothing", h, err)
		}
	})
}
