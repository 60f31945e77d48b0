package node_test

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestReturnToAutoDeleteQueue has the last consumer of an auto-delete queue leave and a client
// declare the queue again at once, by way of a node that does not lead it. What was declared is
// there until somebody has used it.
func TestReturnToAutoDeleteQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		a, b := c.channel(t, 0), c.channel(t, 1)
		for i := range 40 {
			name := fmt.Sprint("auto", i)
			_, err := a.QueueDeclare(name, false, true, false, false, nil)
			a.must(err)
			b.consume(name, "first")
			b.must(b.Cancel("first", false))
			_, err = b.QueueDeclare(name, false, true, false, false, nil)
			b.must(err)
			if _, err = b.Consume(name, "second", true, false, false, false, nil); err != nil {
				t.Fatalf("round %d: %v", i, err)
			}
			b.must(b.Cancel("second", false))
		}
	})
}
