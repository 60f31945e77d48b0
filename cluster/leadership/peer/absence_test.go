package peer

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// patientCluster awaits every node until answers is set.
type patientCluster struct{ answers atomic.Bool }

func (c *patientCluster) Awaits(string) bool     { return !c.answers.Load() }
func (c *patientCluster) InDoubt(string) bool    { return !c.answers.Load() }
func (*patientCluster) KeepsClients(string) bool { return true }

// loseConsumer delivers three messages to a consumer, and replaces its link.
func loseConsumer(t *testing.T, c *patientCluster, edit func(*sink)) (*queue.Queue, *user, *sink) {
	l := newLeader(t, func(o *ServiceOptions) { o.Outages, o.ReturnTimeout = c, time.Hour })
	q, u := l.declare(queue.Options{ID: 1, Epoch: 1}), newUser(t, l, "user")
	s := newSink(u.queue(1), -1)
	edit(s)
	s.consume(t)
	publish(q, 0, 3, 8, false, nil)
	testwait.Until(t, "the deliveries", func() bool { return s.count() == 3 })
	u.cut()
	u.wait()
	return q, u, s
}

// Release 0.5.0 sends no claim if it has nothing to claim.
func TestReturnWithoutAClaim(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	cluster := new(patientCluster)
	q, u, before := loseConsumer(t, cluster, func(s *sink) { s.Exclusive = true })
	if err := q.Consume(&newSink(q, -1).Consumer); !errors.Is(err, queue.ErrExclusiveUse) {
		t.Fatalf("a rival of the absent exclusive consumer: %v", err)
	}
	publish(q, 3, 4, 8, false, nil)
	back := newSink(u.queue(1), -1)
	back.Exclusive, back.Returning = true, true
	back.Held = []queue.Range{{First: before.offsets[0], Last: before.offsets[1]}} // the third was in flight
	back.consume(t)
	cluster.answers.Store(true)
	testwait.Until(t, "the other messages", func() bool { return back.count() >= 2 })
	if len(back.Void) > 0 || !slices.Equal(back.got, []uint64{2, 3}) || !slices.Equal(back.again, []bool{true, false}) {
		t.Errorf("void %v, got %v, redelivered %v", back.Void, back.got, back.again)
	}
}

func TestConsumerThatFailsOverIsNotKept(t *testing.T) {
	t.Parallel()
	q, _, _ := loseConsumer(t, new(patientCluster), func(s *sink) { s.FailsOver = true })
	if s, err := q.Status(); err != nil || s.Consumers != 0 || s.Ready != 3 {
		t.Errorf("status %+v, %v; want no consumer and 3 ready messages", s, err)
	}
}

// A deleted queue whose engine goes on, as for undo, must not confirm what a returning node resends.
func TestDeletedQueueConfirmsNoResend(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.declare(queue.Options{ID: 1}).Drop()
	answered := make(chan struct{})
	p := &queue.Publication{Batch: &queue.Batch{Complete: func(*queue.Batch) { close(answered) }},
		Origin: &queue.Origin{Publisher: true, Queue: 7, Run: 1, First: 1, Open: 1}}
	p.Block.Append(rec(0, 8, false))
	p.Batch.Add()
	newUser(t, l, "user").queue(1).Publish(p)
	testwait.Closed(t, "the answer", answered)
	if !p.Batch.Lost() {
		t.Error("the message is confirmed")
	}
}
