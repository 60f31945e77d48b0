package handle

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// The sleeps in this file take no time: they are those of synctest, whose clock stands for the
// pauses of handles and links.

// countingLink is a link to a leader that does nothing but count what is attached.
type countingLink struct {
	Greeter
	mu       sync.Mutex
	attached []*queue.Consumer
}

func (*countingLink) Claim([]queue.Range) (void, taken []queue.Range, err error) {
	return nil, nil, nil
}

func (l *countingLink) Greet() (uint64, error) { return 1, nil }

func (l *countingLink) Consume(c *queue.Consumer) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attached = append(l.attached, c)
	return nil
}

func (l *countingLink) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.attached)
}

func (l *countingLink) Cancel(*queue.Consumer) {}

// TestCancelledWithoutLink has a client cancel its consumer while the link is down: the others are
// attached once over the next one.
func TestCancelledWithoutLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q := New(theQueue, o)
		first, second := &countingLink{}, &countingLink{}
		q.Lead(first, func() {})
		stays, goes := &queue.Consumer{Tag: "stays"}, &queue.Consumer{Tag: "goes"}
		for _, c := range []*queue.Consumer{stays, goes} {
			if err := q.Consume(c); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range first.attached {
			c.Receiver.Cancelled(c)
		}
		q.Lose(nil)
		q.Cancel(goes)
		q.Lead(second, func() {})
		time.Sleep(2 * renewPause)
		synctest.Wait()
		if len(second.attached) != 1 || second.attached[0].Tag != "stays" {
			t.Errorf("%d consumers were attached over the next link, want one", len(second.attached))
		}
	})
}

// slowLink has something for a consumer yet when that is cancelled.
type slowLink struct{ countingLink }

func (l *slowLink) Cancel(c *queue.Consumer) {
	time.Sleep(time.Second)
	c.Receiver.Deliver(c, []queue.Piece{{First: 1, Count: 1}})
}

// TestMoveWithoutAcks moves a queue with a no-ack delivery in flight. The consumer must receive it
// before any other, even if its client cancels it meanwhile.
func TestMoveWithoutAcks(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o := &Options{Run: 1}
			o.SetDefaults()
			q := New(theQueue, o)
			first, second := &slowLink{}, &countingLink{}
			q.Lead(first, func() {})
			got := &counter{}
			c := &queue.Consumer{NoAck: true, Receiver: got}
			if err := q.Consume(c); err != nil {
				t.Fatal(err)
			}
			q.Lead(second, func() {})
			time.Sleep(time.Second / 2)
			synctest.Wait()
			if cancelled {
				q.Cancel(c)
				if n := got.n.Load(); n != 1 {
					t.Errorf("%d messages had come when the consumer was cancelled, want 1", n)
				}
			} else if second.count() > 0 {
				t.Error("the next leader has the consumer before everything has come")
			}
			time.Sleep(time.Second)
			synctest.Wait()
			if n, attached := got.n.Load(), second.count(); n != 1 || attached > 0 == cancelled {
				t.Errorf("cancelled %v: %d messages, attached %d times", cancelled, n, attached)
			}
		})
	}
}

// TestMoveWithDeliveryInFlight changes the leader while a delivery is in flight. The consumer must
// receive it and report it to the new leader, which would otherwise redeliver it. The wait for a
// hung former leader is bounded.
func TestMoveWithDeliveryInFlight(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o := &Options{Run: 1}
			o.SetDefaults()
			q := New(theQueue, o)
			defer q.Close()
			first, second := &countingLink{}, &countingLink{}
			q.Lead(first, func() {})
			got := &counter{}
			if err := q.Consume(&queue.Consumer{Receiver: got}); err != nil {
				t.Fatal(err)
			}
			q.Lead(second, func() {})
			time.Sleep(lingerTime / 2)
			a := first.attached[0]
			if second.count() > 0 {
				t.Fatal("the next leader has the consumer while deliveries of the former one may be in flight")
			}
			a.Receiver.Deliver(a, []queue.Piece{{First: 5, Count: 2}})
			if hangs {
				time.Sleep(lingerTime)
			} else {
				a.Receiver.Cancelled(a)
			}
			synctest.Wait()
			if n := got.n.Load(); n != 2 || second.count() != 1 || !slices.Equal(second.attached[0].Held, []queue.Range{{First: 5, Last: 6}}) {
				t.Errorf("hangs %v: %d messages have come, and the next leader has %+v; want 2, and a consumer that holds them", hangs, n, second.attached)
			}
			if n := a.Receiver.Reserve(a, 1); n != 0 {
				t.Error("the former leader may deliver beside the next one")
			}
		})
	}
}

// counter counts messages.
type counter struct {
	queue.Receiver
	n atomic.Int64
}

func (r *counter) Deliver(_ *queue.Consumer, pieces []queue.Piece) { r.n.Add(int64(pieces[0].Count)) }

// postbox is a link to a leader that keeps what is published.
type postbox struct {
	countingLink
	engineID uint64
	got      []*queue.Publication
}

func (l *postbox) Greet() (uint64, error) { return l.engineID, nil }

func (l *postbox) Publish(p *queue.Publication) { l.got = append(l.got, p) }

func (l *postbox) refuse(unknown bool) {
	b := l.got[len(l.got)-1].Batch
	if b.Lose(); unknown {
		b.SetUnstored()
	}
	b.Done()
}

// TestTakenAndRefused loses the answer to an accepted message, and refuses the resend because the
// queue is moving. The message must not be sent to an engine with another ID. The publisher gets a
// nack instead.
func TestTakenAndRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q := New(theQueue, o)
		last := &postbox{engineID: 2}
		first := &postbox{engineID: 1}
		q.Lead(first, func() {})
		synctest.Wait()
		refused := false
		p := &queue.Publication{Batch: &queue.Batch{First: 1, Last: 1, Complete: func(b *queue.Batch) { refused = b.Lost() }}}
		p.Block.Append(&block.Record{Arrived: 1, Properties: []byte{0, 0}})
		p.Batch.Add()
		q.Publish(p)
		synctest.Wait()
		second := &postbox{engineID: 1}
		q.Lose(nil)
		first.refuse(true)
		q.Lead(second, func() {})
		synctest.Wait()
		second.refuse(false)
		q.Lead(last, func() {})
		synctest.Wait()
		if len(last.got) > 0 || !refused {
			t.Errorf("published %d times to another engine, refused %v", len(last.got), refused)
		}
	})
}

// ledger is a link to a leader that gives back what is claimed, and notes what is settled.
type ledger struct {
	countingLink
	settled []queue.Settlement
}

func (l *ledger) Claim([]queue.Range) (void, taken []queue.Range, err error) { return nil, nil, nil }

func (l *ledger) Settle(v *queue.Settlement) {
	if len(v.Ranges) > 0 {
		l.settled = append(l.settled, *v)
	}
	if v.Done != nil {
		v.Done()
	}
}

// consumed is a queue whose consumer has count messages, from 5 on, of the first leader.
func consumed(t *testing.T, o *Options, count int) (*Queue, *queue.Consumer) {
	t.Helper()
	q, first := New(theQueue, o), &countingLink{}
	q.Lead(first, func() {})
	c := &queue.Consumer{Receiver: &told{}}
	if err := q.Consume(c); err != nil {
		t.Fatal(err)
	}
	first.attached[0].Receiver.Deliver(first.attached[0], []queue.Piece{{First: 5, Count: count}})
	return q, c
}

// TestAbandonMarksRedelivered abandons a leader. The next one receives the settlements, and marks
// the other deliveries redelivered without counting a failure.
func TestAbandonMarksRedelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q, c := consumed(t, o, 4)
		next := &ledger{}
		turn := q.Lose(nil)
		q.Settle(&queue.Settlement{Consumer: c, Outcome: queue.Ack, Ranges: []queue.Range{{First: 5, Last: 5}}})
		failed := error(nil)
		q.Settle(&queue.Settlement{Consumer: c, Outcome: queue.Ack, Ranges: []queue.Range{{First: 6, Last: 6}}, Failed: func(err error) { failed = err }, Done: func() {}})
		q.Abandon(turn)
		if failed == nil {
			t.Error("who waits for an acknowledgement is not told that it has failed")
		}
		q.Lead(next, func() {})
		synctest.Wait()
		want := []queue.Settlement{{Outcome: queue.Ack, Ranges: []queue.Range{{First: 5, Last: 5}}}, {Outcome: queue.Cut, Ranges: []queue.Range{{First: 6, Last: 8}}}}
		got := slices.DeleteFunc(next.settled, func(s queue.Settlement) bool { return len(s.Ranges) == 0 }) // questions
		if !slices.EqualFunc(got, want, func(g, w queue.Settlement) bool {
			return g.Outcome == w.Outcome && slices.Equal(g.Ranges, w.Ranges)
		}) {
			t.Errorf("the next leader is told %+v, want %+v", got, want)
		}
	})
}

// TestSettlementTimesOut waits for an ack to become durable on a quorum queue without a leader.
func TestSettlementTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q, c := consumed(t, o, 1)
		next := &ledger{}
		q.Lose(nil)
		began, took, failed := time.Now(), time.Duration(0), error(nil)
		q.Settle(&queue.Settlement{Consumer: c, Outcome: queue.Ack, Ranges: []queue.Range{{First: 5, Last: 5}}, Failed: func(err error) { failed = err },
			Done: func() { took = time.Since(began) }})
		time.Sleep(2 * o.PublishTimeout)
		synctest.Wait()
		if took != o.PublishTimeout || failed == nil {
			t.Errorf("answered after %v with %v, want a failure after %v", took, failed, o.PublishTimeout)
		}
		q.Lead(next, func() {})
		synctest.Wait()
		if !slices.ContainsFunc(next.settled, func(s queue.Settlement) bool { return s.Outcome == queue.Ack && len(s.Ranges) == 1 }) {
			t.Errorf("the next leader is told %+v, and not of the acknowledgement", next.settled)
		}
	})
}

// steppedDown is a link to a node that does not lead a replicated queue any more, and has not said
// so.
type steppedDown struct{ ledger }

func (l *steppedDown) Greet() (uint64, error) { return 0, nil }

func (l *steppedDown) Settle(v *queue.Settlement) {
	v.Failed(queue.ErrUnavailable)
	v.Done()
}

// TestSettlementOutlastsLeader makes the leader lose its majority while a client awaits an ack. The
// ack waits for the next leader as long as a publication would.
func TestSettlementOutlastsLeader(t *testing.T) {
	for _, followed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			o := &Options{Run: 1}
			o.SetDefaults()
			q, first := New(theQueue, o), &steppedDown{}
			q.Lead(first, func() {})
			c := &queue.Consumer{Receiver: &told{}}
			if err := q.Consume(c); err != nil {
				t.Fatal(err)
			}
			first.attached[0].Receiver.Deliver(first.attached[0], []queue.Piece{{First: 5, Count: 1}})
			began, took, failed := time.Now(), make(chan time.Duration, 1), error(nil)
			q.Settle(&queue.Settlement{Consumer: c, Outcome: queue.Ack, Ranges: []queue.Range{{First: 5, Last: 5}}, Failed: func(err error) { failed = err },
				Done: func() { took <- time.Since(began) }})
			want := o.PublishTimeout
			if followed {
				want -= time.Second
				time.Sleep(want)
				q.Lead(&ledger{}, func() {})
			}
			if got := <-took; got != want || (failed == nil) != followed {
				t.Errorf("followed by another leader: %t; answered after %v with %v, want after %v", followed, got, failed, want)
			}
		})
	}
}

// TestActivityOfLeaders checks that a single active consumer stays active until the next leader has
// attached it. That leader may run a release that does not report activity.
func TestActivityOfLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q, first := New(theQueue, o), &countingLink{}
		q.Lead(first, func() {})
		c := &queue.Consumer{Receiver: &told{}}
		if err := q.Consume(c); err != nil {
			t.Fatal(err)
		}
		expect := func(when string, want queue.Activity) {
			t.Helper()
			if got := c.Activity(); got != want {
				t.Errorf("%s: activity %d, want %d", when, got, want)
			}
		}
		first.attached[0].SetActivity(queue.SingleActive)
		expect("under the first leader", queue.SingleActive)
		q.Lose(nil)
		expect("without a leader", queue.SingleActive)
		next := &countingLink{}
		q.Lead(next, func() {})
		synctest.Wait()
		expect("under one that says nothing", queue.Up)
		if !next.attached[0].Served {
			t.Error("the next leader does not learn that the consumer was the active one")
		}
		first.attached[0].SetActivity(queue.Waiting)
		expect("after a late word of the first one", queue.Up)
	})
}

// told is a client that can be told of the end.
type told struct{ counter }

func (*told) Cancelled(*queue.Consumer) {}
