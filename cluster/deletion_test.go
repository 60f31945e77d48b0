package cluster

import (
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// tracedReceiver calls traced with its first delivery, as a connection publishes copies of what it
// is given while messages are traced.
type tracedReceiver struct {
	receiver
	once   sync.Once
	traced func()
}

func (r *tracedReceiver) Flush(*queue.Consumer, bool) { r.once.Do(r.traced) }

// TestDeletionDuringDelivery deletes a queue of another node while a consumer gets a message of it,
// and publishes that to a quorum queue whose engine has not started yet. The engine starts when the
// deletion has taken effect, which so must not wait for the delivery.
func TestDeletionDuringDelivery(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := startLinked(t, "n1")
	other := startLinked(t, "n2", n)
	testwait.Until(t, "links", func() bool { return n.cluster.Reachable("n2") && other.cluster.Reachable("n1") })
	here, err := n.Open(n.identity("guest"), "/", 1)
	must(t, err)
	there, err := other.Open(other.identity("guest"), "/", 1)
	must(t, err)
	_, err = here.DeclareQueue(quorumSpec("first", "x-quorum-initial-group-size", 1))
	must(t, err)
	copies := *n.State().Queue("/", "first")
	testwait.Until(t, "the engines of the group", func() bool { return n.leaders.Replicas().LeaderLog(copies.Group) != nil })
	copies.ID, copies.Name = 0, "copies"
	_, err = n.cluster.Propose(t.Context(), meta.DeclareQueue{Queue: copies}) // nobody uses it yet
	must(t, err)
	trace, err := here.QueueForRead("copies")
	must(t, err)
	if n.leaders.Engine(trace.ID()) != nil {
		t.Fatal("the engine has started before it is needed")
	}

	_, err = there.DeclareQueue(QueueSpec{Name: "q"})
	must(t, err)
	testwait.Until(t, "the queue", func() bool { return n.State().Queue("/", "q") != nil })
	h, err := here.QueueForRead("q")
	must(t, err)
	delivering, deleting, published, failed := make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan struct{})
	defer close(failed)
	r := &tracedReceiver{traced: func() {
		close(delivering)
		<-deleting
		go func() {
			defer close(published)
			p := &queue.Publication{}
			p.Block.Append(&block.Record{RoutingKey: []byte("deliver.q"), Body: []byte("body")})
			trace.Publish(p)
		}()
		select {
		case <-published:
		case <-failed:
		}
	}}
	must(t, h.Consume(&queue.Consumer{NoAck: true, Receiver: r}))
	source, err := there.QueueForRead("q")
	must(t, err)
	publish(t, source, 1)
	testwait.Closed(t, "delivery", delivering)
	deleted := make(chan error, 1)
	go func() {
		_, err := other.cluster.Propose(t.Context(), meta.DeleteQueue{VHost: "/", Name: "q", ID: h.ID()})
		deleted <- err
	}()
	testwait.Until(t, "the deletion to take effect", func() bool { return n.applying.Load().QueueByID(h.ID()) == nil })
	close(deleting)
	testwait.Closed(t, "the engine to start", published)
	must(t, <-deleted)
	testwait.Until(t, "the consumer to end", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.cancelled
	})
}
