package peer

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestBacklog publishes over a link that carries nothing: the publisher is held before much waits,
// and goes on when the other node reads.
func TestBacklog(t *testing.T) {
	l := newLeader(t)
	l.declare(queue.Options{ID: 1})
	u := newUser(t, l, "user")
	h := u.queue(1)
	const size = 16 << 10 // a message
	flow := &flowBudget{}
	next := uint64(0)
	send := func() {
		publish(h, next, next+1, size, false, flow)
		next++
	}
	held := func() bool { return flow.left() > holdBytes/2 }
	for range 2 * reportedBytes / size {
		send()
	}
	testwait.Until(t, "what was published is taken", func() bool { return flow.left() == 0 })
	u.proxy.Stall()
	first := next
	for !held() {
		if send(); (next-first)*size > 2*maxInFlight {
			t.Fatalf("%d bytes wait for a link that carries nothing, and the publisher goes on", (next-first)*size)
		}
	}
	u.proxy.Resume()
	testwait.Until(t, "all is taken and the publisher free", func() bool { return flow.left() == 0 })
}
