package peer

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
)

// The leader sends no more than the global prefetch limit of the channel, and follows its changes.
func TestSharedPrefetch(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	c := newSink(newUser(t, l, "user").queue(1), -1)
	c.Shared = &queue.SharedPrefetch{}
	c.Shared.Set(1)
	c.consume(t)
	publish(q, 0, 10, 16, false, nil)
	c.want(t, span(0, 1))
	wantStatus(t, q, 9, 1, 1)
	c.settle(queue.Ack, 0, 1)
	wantStatus(t, q, 8, 1, 1)
	c.Shared.Set(3)
	wantStatus(t, q, 6, 3, 1)
	c.Shared.Set(0)
	c.want(t, span(0, 10))
}

// A get finds the messages that were sent to channels whose limit other consumers have used up.
func TestGetRecalls(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	h := newUser(t, l, "user").queue(1)
	var c *sink
	for range 3 {
		c = newSink(h, 0)
		c.Shared = &queue.SharedPrefetch{}
		c.Shared.Set(2)
		c.consume(t)
	}
	publish(q, 0, 2, 16, false, nil)
	for i := range 3 {
		if _, _, ok, err := q.Get(true); err != nil || ok != (i < 2) {
			t.Fatalf("get %d of two messages: %v, %v", i+1, ok, err)
		}
	}
	c.give(1)
	publish(q, 2, 3, 16, false, nil)
	c.want(t, span(2, 3))
	if _, _, ok, err := q.Get(true); err != nil || ok {
		t.Fatalf("get of a message that a client has: %v, %v", ok, err)
	}
}
