package handle

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// recorder is a leader that keeps publications and answers them when the test says so.
type recorder struct {
	Leader
	got []*queue.Publication
}

func (r *recorder) Publish(p *queue.Publication) { r.got = append(r.got, p) }

// TestAnswersOutOfOrder has a leader answer the second of two publications. The next one gets the
// first again, and must not wait for the second.
func TestAnswersOutOfOrder(t *testing.T) {
	o := &Options{Node: 1, Run: 1}
	o.SetDefaults()
	q := New(theQueue, o)
	defer q.Close()
	lead := func(r *recorder) {
		attached := make(chan struct{})
		q.Lead(r, func() { close(attached) })
		<-attached
	}
	publish := func() {
		p := &queue.Publication{Batch: &queue.Batch{First: 1, Last: 1}}
		p.Block.Append(&block.Record{Body: []byte("body")})
		p.Batch.Add()
		q.Publish(p)
	}
	first, second := &recorder{}, &recorder{}
	lead(first)
	publish()
	publish()
	first.got[1].Batch.Done()
	lead(second)
	publish()
	if len(second.got) != 2 {
		t.Fatalf("the next leader got %d publications, want 2", len(second.got))
	}
	for i, want := range []queue.Origin{{First: 1, Open: 1}, {First: 3, Open: 1, Missing: 1}} {
		want.Publisher, want.Queue, want.Run = true, 1, 1<<32|1
		if got := *second.got[i].Origin; got != want {
			t.Errorf("publication %d has %+v, want %+v", i, got, want)
		}
	}
}

// TestLaterMessageIsNotDueEarlier has a client begin a message before the earlier ones are resent, and
// publish it afterwards.
func TestLaterMessageIsNotDueEarlier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Node: 1, Run: 1}
		o.SetDefaults()
		q := New(theQueue, o)
		defer q.Close()
		const delay = 5000
		var both [2]queue.Publication
		for i := range both {
			now := o.Clock.Now()
			both[i].Flow = new(debt)
			both[i].Block.Append(&block.Record{Arrived: now, Deadline: now + delay, Body: []byte("body")})
		}
		q.Publish(&both[0])
		time.Sleep(time.Second) // on the bubble's clock, so that the resend has a later date
		leader := leadScripted(q)
		q.Publish(&both[1])
		got := leader.take()
		if len(got) != len(both) {
			t.Fatalf("the leader got %d publications", len(got))
		}
		for i, p := range got {
			if left := p.Block.MinDeadline - o.Clock.Now(); left != delay {
				t.Errorf("message %d is due in %d ms, want %d", i, left, delay)
			}
		}
	})
}

// TestTimeoutBreaksChain lets a leader appear when only the first publication has timed out.
func TestTimeoutBreaksChain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Node: 1, Run: 1}
		o.SetDefaults()
		q := New(theQueue, o)
		defer q.Close()
		publish := func(c *queue.Chain) *queue.Batch {
			p := &queue.Publication{Batch: &queue.Batch{First: 1, Last: 1}, Chain: c}
			p.Block.Append(&block.Record{Body: []byte("body")})
			p.Batch.Add()
			q.Publish(p)
			return p.Batch
		}
		var late, between, after queue.Chain
		refused := []*queue.Batch{publish(&late)}
		time.Sleep(o.PublishTimeout * 2 / 3) // on the bubble's clock
		refused = append(refused, publish(&between), publish(&late), publish(&between))
		publish(&after)
		time.Sleep(o.PublishTimeout * 2 / 3) // likewise
		leader := &recorder{}
		q.Lead(leader, func() {})
		synctest.Wait()
		for i, b := range append(refused, publish(&late), publish(&between)) {
			if len(b.Refused()) == 0 {
				t.Errorf("publication %d of the broken chains was not refused", i)
			}
		}
		if publish(&after); len(leader.got) != 2 {
			t.Errorf("the leader got %d publications, want the 2 of the intact chain", len(leader.got))
		}
	})
}
