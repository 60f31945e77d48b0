package leadership

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestStopInDoubt stops a node that cannot learn whether its queue has moved. Local and remote
// requests to the queue must not stay blocked.
func TestStopInDoubt(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		here, there := a.queues.get(q.ID).queue, b.Handle(q)
		a.hold(t, b)
		moved := make(chan error, 1)
		go func() { moved <- a.Move(t.Context(), q.ID, "b") }()
		testwait.Until(t, "a move in doubt", func() bool { return strings.Contains(a.logs.String(), "not known yet") })

		consume := func(h queue.Handle) <-chan error {
			answer := make(chan error, 1)
			go func() { answer <- h.Consume(&queue.Consumer{Receiver: receiver{}}) }()
			return answer
		}
		local, remote := consume(here), consume(there)
		_, err := there.Status() // which does not wait, and comes behind
		must(t, err)
		a.CancelWaits()
		for _, c := range []<-chan error{local, remote, moved} {
			select {
			case err := <-c:
				if err == nil && c != remote || err != nil && c == remote && !errors.Is(err, queue.ErrUnavailable) { // which may have the queue by now
					t.Errorf("error %v, want doubt", err)
				}
			case <-time.After(testwait.Patience):
				a.holding.Unlock()
				t.Fatal("somebody still waits for the queue")
			}
		}
		ended := a.beginStop()
		testwait.Until(t, "the end of all that others do here", a.Stopping)
		a.holding.Unlock()
		testwait.Closed(t, "the end of the node", ended)
	})
}

// TestStopWhileMoving completes a move after the old leader has begun to stop. Waiting requests
// must not block the shutdown.
func TestStopWhileMoving(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		there := b.Handle(q)
		a.hold(t, b)
		go func() { _ = a.Move(context.Background(), q.ID, "b") }()
		testwait.Until(t, "the move", func() bool { return b.cluster.State().QueueByID(q.ID).Leader == "b" })
		consumed := make(chan error, 1)
		go func() { consumed <- there.Consume(&queue.Consumer{Receiver: receiver{}}) }()
		_, err := there.Status() // which does not wait, and comes behind
		must(t, err)
		ended := a.beginStop()
		<-a.tasks.Leaving()
		a.holding.Unlock()
		testwait.Closed(t, "the end of the node", ended)
		<-consumed
	})
}

// stuck blocks in Deliver until resume is closed.
type stuck struct {
	receiver
	taken, resume chan struct{}
}

func (s *stuck) Deliver(*queue.Consumer, []queue.Piece) {
	close(s.taken)
	<-s.resume
}

// TestStopFormerLeader stops the former leader of a queue that had remote consumers, while the new
// engine is unresponsive.
func TestStopFormerLeader(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		there := b.Handle(q)
		for range 4 { // one after the other would take 40 seconds
			must(t, there.Consume(&queue.Consumer{Receiver: receiver{}}))
		}
		must(t, a.MoveQueue(t.Context(), "v", "q", "b"))

		s := &stuck{taken: make(chan struct{}), resume: make(chan struct{})}
		defer close(s.resume)
		now := b.queues.get(q.ID).queue
		must(t, now.Consume(&queue.Consumer{Receiver: s, Priority: 1}))
		publish(t, now, 1)
		<-s.taken
		ended := a.beginStop()
		testwait.Closed(t, "the end of the node", ended)
	})
}

// TestMoveToStuckDisk moves a queue to a node whose disk does not answer: the queue stays, and its
// clients do not wait for that disk.
func TestMoveToStuckDisk(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		a.stuckTime = 200 * time.Millisecond
		b.disk.hold(true)
		defer b.disk.hold(false)
		moved := make(chan error, 1)
		go func() { moved <- a.Move(t.Context(), q.ID, "b") }()
		select {
		case err := <-moved:
			if !errors.Is(err, ErrCannotMove) || !strings.Contains(err.Error(), "node b takes no messages") {
				t.Errorf("moved to a node that takes nothing: %v", err)
			}
		case <-time.After(testwait.Patience):
			t.Fatal("still moving")
		}
		publish(t, a.queues.get(q.ID).queue, 1)
	})
}
