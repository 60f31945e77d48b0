package membership

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// TestHoldbackEndsAtClose checks that nothing is held back for a member that is away once this node
// closes: Raft waits for it.
func TestHoldbackEndsAtClose(t *testing.T) {
	c := &Cluster{tasks: tasks.New(), opened: make(chan struct{})}
	n := newNodes(c)
	n.others["away"], n.others["here"] = &other{}, &other{up: true}
	n.awaitUp("here", nil)
	n.awaitUp("unknown", nil)
	over := make(chan struct{})
	go func() {
		n.awaitUp("away", nil)
		close(over)
	}()
	select {
	case <-over:
		t.Fatal("what is for a member that is away is not held back")
	case <-time.After(20 * time.Millisecond):
	}
	c.tasks.Refuse()
	select {
	case <-over:
	case <-time.After(30 * time.Second):
		t.Fatal("held back although the node closes")
	}
}

// TestHoldbackUntilReachable has a member come back, under the race detector's eyes.
func TestHoldbackUntilReachable(t *testing.T) {
	c := &Cluster{tasks: tasks.New(), opened: make(chan struct{})}
	n := newNodes(c)
	o := &other{}
	n.others["away"] = o
	over := make(chan struct{})
	go func() {
		n.awaitUp("away", nil)
		close(over)
	}()
	for _, up := range []bool{false, false, true} {
		n.change(func() bool {
			o.up = up
			return true
		})
	}
	select {
	case <-over:
	case <-time.After(30 * time.Second):
		t.Fatal("held back although the member is reached")
	}
}
