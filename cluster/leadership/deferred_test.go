package leadership

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// slowLeader is an engine that takes publications when take is closed.
type slowLeader struct {
	*queue.Queue
	asked chan struct{}
	take  chan struct{}
}

func (s slowLeader) Publish(p *queue.Publication) {
	close(s.asked)
	<-s.take
	s.Queue.Publish(p)
}

// TestChangeDuringPublication changes a queue's leader during shutdown, while a publication is in
// flight that may be waiting for the metadata. Change must not wait for it.
func TestChangeDuringPublication(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, _, q := startPair(t)
		leader := slowLeader{a.queues.get(q.ID).queue, make(chan struct{}), make(chan struct{})}
		u := a.Handle(q).(*usedQueue)
		u.Lead(leader, func() {})
		published := make(chan struct{})
		go func() {
			defer close(published)
			p := &queue.Publication{}
			p.Block.Append(&block.Record{RoutingKey: []byte("k"), Body: []byte("body")})
			u.Publish(p)
		}()
		testwait.Closed(t, "the publication", leader.asked)
		busy := make(chan struct{})
		a.tasks.Spawn(func() { <-busy })
		ended := a.beginStop()
		<-a.tasks.Leaving()
		changed := make(chan struct{})
		go func() {
			defer close(changed)
			a.mu.Lock()
			defer a.mu.Unlock()
			now := *q
			now.Leader = "b"
			a.Change(q, &now, a.cluster.State().Index()+1)
			a.running = false // the real metadata lacks this change
		}()
		defer func() {
			close(leader.take)
			close(busy)
			<-published
			<-ended
		}()
		testwait.Closed(t, "the change", changed)
	})
}
