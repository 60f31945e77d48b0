package handle

import (
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Claim implements Leader: nobody else has anything.
func (l *slowLeader) Claim([]queue.Range) (void, taken []queue.Range, err error) {
	return nil, nil, nil
}

// blindClient does not look at what it gets.
type blindClient struct{ *client }

func (blindClient) Deliver(*queue.Consumer, []queue.Piece) {}

// TestSettleWithoutLeader has a client settle messages while the queue has no leader. The next one
// is told what was put back, too: a message that has to wait for a retry must not come at once.
func TestSettleWithoutLeader(t *testing.T) {
	open := func() *slowLeader {
		l := &slowLeader{consumers: make(chan *queue.Consumer, 1), answer: make(chan struct{}), settled: make(chan *queue.Settlement, 10)}
		close(l.answer)
		return l
	}
	o := &Options{Node: 1, Run: 1}
	o.SetDefaults()
	s := New(theQueue, o)
	first, next := open(), open()
	s.Lead(first, func() {})
	c := newClient(nil)
	c.Receiver = blindClient{c}
	if err := s.Consume(&c.Consumer); err != nil {
		t.Fatal(err)
	}
	there := <-first.consumers
	there.Receiver.Deliver(there, []queue.Piece{{First: 1, Count: 4}})
	s.Lose(first)
	outcomes := []queue.Outcome{queue.Release, queue.Ack, queue.Requeue}
	for i, how := range outcomes {
		s.Settle(&queue.Settlement{Consumer: &c.Consumer, Outcome: how, Ranges: []queue.Range{{First: uint64(i + 1), Last: uint64(i + 1)}}})
	}
	attached := make(chan struct{})
	s.Lead(next, func() { close(attached) })
	testwait.Closed(t, "the next leader to have everything", attached)
	if held := (<-next.consumers).Held; !slices.Equal(held, []queue.Range{{First: 4, Last: 4}}) {
		t.Errorf("the client comes with %v, want 4", held)
	}
	for i, how := range outcomes {
		v := <-next.settled
		if want := []queue.Range{{First: uint64(i + 1), Last: uint64(i + 1)}}; v.Outcome != how || !slices.Equal(v.Ranges, want) {
			t.Errorf("told of outcome %d for %v, want %d for %v", v.Outcome, v.Ranges, how, want)
		}
	}
}

// TestCommittedRequeueOutlivesLeader sends a transaction's requeue to a leader that is already dead.
// The commit must wait for the next leader instead of failing.
func TestCommittedRequeueOutlivesLeader(t *testing.T) {
	o := &Options{Node: 1, Run: 1}
	o.SetDefaults()
	q := New(theQueue, o)
	lead := func() *slowLeader {
		l, attached := &slowLeader{settled: make(chan *queue.Settlement, 10)}, make(chan struct{})
		q.Lead(l, func() { close(attached) })
		testwait.Closed(t, "a leader", attached)
		return l
	}
	dead, held := lead(), []queue.Range{{First: 1, Last: 2}}
	q.mu.Lock()
	q.loose.Add(held[0])
	q.mu.Unlock()
	var failed error
	done := make(chan struct{})
	q.Settle(&queue.Settlement{Outcome: queue.Requeue, Ranges: held, Failed: func(err error) { failed = err }, Done: func() { close(done) }})
	lost := <-dead.settled
	lost.Failed(queue.ErrUnavailable)
	lost.Done()
	if failed != nil {
		t.Fatalf("the commit fails with %v", failed)
	}
	q.Lose(dead)

	next := lead()
	if v := <-next.settled; v.Outcome != queue.Requeue || !slices.Equal(v.Ranges, held) {
		t.Fatalf("the next leader gets outcome %d for %v, want a requeue of %v", v.Outcome, v.Ranges, held)
	}
	(<-next.settled).Done()
	if testwait.Closed(t, "the commit", done); failed != nil {
		t.Errorf("the commit fails with %v", failed)
	}
}
