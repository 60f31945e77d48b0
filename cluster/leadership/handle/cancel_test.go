package handle

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// slowLeader answers Consume when the test says so, and says what is settled.
type slowLeader struct {
	Leader
	consumers chan *queue.Consumer
	answer    chan struct{}
	settled   chan *queue.Settlement
}

func (l *slowLeader) Consume(c *queue.Consumer) error {
	l.consumers <- c
	<-l.answer
	return nil
}

func (l *slowLeader) Cancel(*queue.Consumer) {}

func (l *slowLeader) Settle(v *queue.Settlement) { l.settled <- v }

// TestCancelWhileAttaching has a client cancel its consumer while that is given to the next leader,
// which has delivered something by then.
func TestCancelWhileAttaching(t *testing.T) {
	open := func() *slowLeader {
		return &slowLeader{consumers: make(chan *queue.Consumer, 1), answer: make(chan struct{}), settled: make(chan *queue.Settlement, 1)}
	}
	o := &Options{Node: 1, Run: 1}
	o.SetDefaults()
	s := New(theQueue, o)
	first, next := open(), open()
	s.Lead(first, func() {})
	close(first.answer)
	c := newClient(&node{w: &world{}})
	if err := s.Consume(&c.Consumer); err != nil {
		t.Fatal(err)
	}
	attached := make(chan struct{})
	s.Lead(next, func() { close(attached) })
	there := <-next.consumers
	s.Cancel(&c.Consumer)
	there.Receiver.Deliver(there, []queue.Piece{{First: 7, Count: 2}})
	var back *queue.Settlement
	testwait.Returned(t, "what came late to go back", func() { back = <-next.settled })
	if back.Consumer != there || back.Outcome != queue.Return || len(back.Ranges) != 1 || back.Ranges[0] != (queue.Range{First: 7, Last: 8}) {
		t.Errorf("settled %+v, want the return of 7 and 8", back)
	}
	close(next.answer)
	testwait.Closed(t, "the end of attaching", attached)
}
