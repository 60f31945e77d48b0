package cluster

import (
	"fmt"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
)

// TestDeletedWhileDeclared deletes a queue before a declare is answered. If the queue existed
// before, the declare retries, since the name may have been free all along. If the declare created
// it, it does not create it again, which would undo the delete.
func TestDeletedWhileDeclared(t *testing.T) {
	t.Parallel()
	for _, before := range []bool{true, false} {
		n := startNode(t)
		a, other := n.connect(), n.connect()
		s, r := QueueSpec{Name: "q", Durable: true}, resource{kindQueue, "q", "/"}
		if before {
			if _, err := other.DeclareQueue(s); err != nil {
				t.Fatalf("declare: %v", err)
			}
		}
		looks := 0
		info, err := a.inspect(r, func() (queue.Handle, bool, error) {
			_, h, made, err := a.ensureQueue(r, &s, false)
			if looks++; looks == 1 {
				if _, err := other.DeleteQueue("q", false, false); err != nil {
					t.Errorf("delete: %v", err)
				}
			}
			return h, made, err
		})
		if err != nil || info != (QueueInfo{Name: "q"}) {
			t.Errorf("there before %v: declare returned %+v, %v", before, info, err)
		}
		if got := n.State().Queue("/", "q") != nil; got != before {
			t.Errorf("there before %v: %v after the delete", before, got)
		}
	}
}

// TestDeletedAgainAndAgain has another client create the queue before each lookup of a declare, and
// delete it afterwards. The declare succeeds, because the queue existed.
func TestDeletedAgainAndAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a, other := n.connect(), n.connect()
	s, r := QueueSpec{Name: "q"}, resource{kindQueue, "q", "/"}
	info, err := a.inspect(r, func() (queue.Handle, bool, error) {
		_, err := other.DeclareQueue(s)
		must(t, err)
		_, h, made, found := a.ensureQueue(r, &s, false)
		_, err = other.DeleteQueue("q", false, false)
		must(t, err)
		return h, made, found
	})
	if err != nil || info != (QueueInfo{Name: "q"}) {
		t.Errorf("declare returned %+v, %v", info, err)
	}
}

func TestConcurrentDeclares(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	const clients = 64
	var wg sync.WaitGroup
	for range clients {
		a := n.connect()
		wg.Go(func() {
			for i := range 4 {
				if _, err := a.DeclareQueue(QueueSpec{Name: fmt.Sprint("q", i), Durable: true}); err != nil {
					t.Errorf("declare: %v", err)
				}
			}
		})
	}
	wg.Wait()
	if got := n.State().NumQueues(); got != 4 {
		t.Errorf("%d queues, want 4", got)
	}
	if got := len(n.engines.all()); got != 4 {
		t.Errorf("%d engines, want 4", got)
	}
	// Declares and deletes of one name by many: every declare finds or makes the queue.
	for range clients {
		a := n.connect()
		wg.Go(func() {
			for range 5 {
				if _, err := a.DeclareQueue(QueueSpec{Name: "flapping"}); err != nil {
					t.Errorf("declare: %v", err)
				}
				if _, err := a.DeleteQueue("flapping", false, false); err != nil {
					t.Errorf("delete: %v", err)
				}
			}
		})
	}
	wg.Wait()
}
