package peer

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestLostLink(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"cut", "silent"} {
		t.Run(how, func(t *testing.T) {
			l := newLeader(t, func(o *ServiceOptions) { o.LinkTimeout = outwaited() })
			q := l.declare(queue.Options{ID: 1})
			u := newUser(t, l, "user", func(o *Options) { o.LinkTimeout = outwaited() })
			h := u.queue(1)
			_, answered := publish(h, 0, 10, 16, false, nil)
			testwait.Closed(t, "confirm", answered)
			c := newSink(h, -1)
			c.Prefetch = 5
			c.consume(t)
			c.want(t, span(0, 5))
			p, _, ok, err := h.Get(false)
			if !ok || err != nil || !slices.Equal(ids(p), []uint64{5}) {
				t.Fatalf("get: %v, %v, %v; want message 5", ids(p), ok, err)
			}
			old := u.links.current(leaderName)
			flow := &flowBudget{}
			if how == "silent" {
				u.proxy.Stall()
			} else {
				_, _ = q.PrepareDelete(false, false) // nothing is answered any more
			}
			batch, answered := publish(h, 100, 103, 16, false, flow)
			if how == "silent" {
				testwait.Until(t, "loss of the link", func() bool { return u.links.current(leaderName) != old })
			} else {
				u.cut()
				q.Resume()
			}
			testwait.Closed(t, "answer to a publication over a lost link", answered)
			if r := batch.Refused(); !slices.Equal(r, span(100, 103)) {
				t.Errorf("refused %v, want all", r)
			}
			testwait.Until(t, "cancel", func() bool { c.mu.Lock(); defer c.mu.Unlock(); return c.cancelled == 1 })
			if n := flow.left(); n != 0 {
				t.Errorf("%d bytes of flow are not given back", n)
			}
			u.proxy.Drop()
			u.wait()
			// What came over the old link cannot be settled by its handle any more.
			var again queue.Piece
			var next queue.Handle
			testwait.Until(t, "the link is there for good", func() bool {
				next = u.queue(1)
				again, _, ok, err = next.Get(false)
				return err != queue.ErrUnavailable
			})
			if !ok || err != nil || !again.Redelivered {
				t.Fatalf("get over the new link: redelivered %v, %v, %v; want a requeued message", again.Redelivered, ok, err)
			}
			done := make(chan struct{})
			c.settle(queue.Ack, 0, 5)
			h.Settle(&queue.Settlement{Handle: h, Ranges: []queue.Range{{First: p.First, Last: p.First}}, Done: func() { close(done) }})
			testwait.Closed(t, "void settlement", done)
			wantHeld(t, q, 1)
			if s, _ := q.Status(); s.Ready < 9 { // what was refused may have come to the queue all the same
				t.Errorf("%d messages are ready, want 9", s.Ready)
			}
			next.Settle(&queue.Settlement{Handle: next, Ranges: []queue.Range{{First: again.First, Last: again.First}}})
			wantHeld(t, q, 0)
		})
	}
}

// wantHeld waits until so many messages of q are unacknowledged, and there are no consumers.
func wantHeld(t testing.TB, q *queue.Queue, unacked int) {
	t.Helper()
	var s queue.Status
	testwait.Until(t, "end of the old consumer and messages", func() bool {
		s, _ = q.Status()
		return s.Unacked == unacked && s.Consumers == 0
	})
}

func TestLinkDown(t *testing.T) {
	l := newLeader(t)
	l.declare(queue.Options{ID: 1})
	u := newUser(t, l, "user")
	h := u.queue(1)
	u.links.Disconnect(leaderName)
	c := newSink(u.queue(1), -1)
	if err := h.Consume(&c.Consumer); !errors.Is(err, queue.ErrUnavailable) {
		t.Errorf("consume without a link: %v, want %v", err, queue.ErrUnavailable)
	}
	if _, err := h.PrepareDelete(false, false); !errors.Is(err, queue.ErrUnavailable) {
		t.Errorf("delete without a link: %v, want %v", err, queue.ErrUnavailable)
	}
	h.Cancel(&c.Consumer)
	h.Wake(&c.Consumer)
	h.Touch()
	h.Resume()
	u.links.Connect(leaderName)
	u.wait()
	h = u.queue(1)
	c = newSink(h, -1)
	c.consume(t)
	_, answered := publish(h, 0, 3, 16, false, nil)
	testwait.Closed(t, "confirm", answered)
	c.want(t, span(0, 3))
	u.mu.Lock()
	defer u.mu.Unlock()
	if !slices.Equal(u.changes, []bool{true, false, true}) {
		t.Errorf("changes of the link: %v, want up, down, up", u.changes)
	}
}

// TestPrepared ends a link while a deletion is prepared over it.
func TestPrepared(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	u := newUser(t, l, "user")
	h := u.queue(1)
	if _, err := h.PrepareDelete(false, false); err != nil {
		t.Fatal(err)
	}
	impatient := newUser(t, l, "impatient", func(o *Options) { o.CallTimeout = 100 * time.Millisecond }).queue(1)
	if err := impatient.Consume(&newSink(impatient, -1).Consumer); !errors.Is(err, queue.ErrUnavailable) {
		t.Errorf("consume while the queue is paused: %v, want %v", err, queue.ErrUnavailable)
	}
	u.cut()
	_, answered := publish(q, 0, 3, 16, false, nil)
	testwait.Closed(t, "the queue goes on after the loss of the link", answered)
	wantStatus(t, q, 3, 0, 0)
	u.wait()
	h = u.queue(1)
	if _, err := h.PrepareDelete(false, false); err != nil {
		t.Fatal(err)
	}
	h.Resume()
	_, answered = publish(h, 3, 5, 16, false, nil)
	testwait.Closed(t, "the queue goes on after Resume", answered)
	c2 := newSink(h, -1)
	c2.consume(t)
	if _, err := h.PrepareDelete(false, false); err != nil {
		t.Fatal(err)
	}
	_, answered = publish(h, 5, 6, 16, false, nil)
	q.Drop()
	testwait.Closed(t, "a deleted queue counts as having taken the message", answered)
	testwait.Until(t, "cancel", func() bool { c2.mu.Lock(); defer c2.mu.Unlock(); return c2.cancelled == 1 })
	if _, err := h.Purge(); !errors.Is(err, queue.ErrGone) {
		t.Errorf("purge: %v, want %v", err, queue.ErrGone)
	}
	h.Drop()
	testwait.Until(t, "forgotten deletion", func() bool {
		l.svc.mu.Lock()
		s := l.svc.links["user"]
		l.svc.mu.Unlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.prepared)+len(s.subs) == 0
	})
}

// TestLateQueue uses a queue before its leader knows of it.
func TestLateQueue(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.declare(queue.Options{ID: 1, Epoch: 7})
	u := newUser(t, l, "user")
	late, here := u.links.Queue(leaderName, 2), u.links.Queue(leaderName, 1)
	greeted := make(chan error, 1)
	go func() { _, err := late.Greet(); greeted <- err }()
	if engineID, err := here.Greet(); err != nil || engineID == 0 || here.epoch.Load() != 7 {
		t.Errorf("a queue that is there: engine ID %d, epoch %d, %v", engineID, here.epoch.Load(), err)
	}
	b, answered := publish(late, 0, 3, 16, false, nil)
	testwait.Closed(t, "an answer", answered)
	if !b.Lost() || b.Unstored() {
		t.Errorf("published too early: lost %v, unstored %v; want true and false: the leader certainly does not have it", b.Lost(), b.Unstored())
	}
	l.declare(queue.Options{ID: 2})
	if err := <-greeted; err != nil {
		t.Fatal(err)
	}
	_, answered = publish(late, 0, 3, 16, false, nil)
	testwait.Closed(t, "confirm", answered)
	impatient := newLeader(t, func(o *ServiceOptions) { o.AwaitTimeout = time.Millisecond })
	if _, err := newUser(t, impatient, "user").links.Queue(leaderName, 3).Greet(); !errors.Is(err, queue.ErrUnavailable) {
		t.Errorf("a queue that does not come: %v, want %v", err, queue.ErrUnavailable)
	}
}

// TestCancelAtUnsureLeader checks that a consumer is removed even if its node can no longer tell
// whether it leads the queue.
func TestCancelAtUnsureLeader(t *testing.T) {
	l := newLeader(t, func(o *ServiceOptions) { o.AwaitTimeout = time.Millisecond })
	l.awaitErr = errors.New("nobody knows")
	q := l.declare(queue.Options{ID: 1})
	c := newSink(newUser(t, l, "user").queue(1), -1)
	c.consume(t)
	l.mu.Lock()
	delete(l.queues, 1)
	l.mu.Unlock()
	t.Cleanup(q.Stop)
	c.h.Cancel(&c.Consumer)
	if s, err := q.Status(); err != nil || s.Consumers != 0 {
		t.Errorf("%d consumers are left, want none; error %v", s.Consumers, err)
	}
}

// TestCancelAmongManyCalls ends a consumer while more calls wait for queues than a link may have.
// New ones are refused, but not this one.
func TestCancelAmongManyCalls(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	c := newSink(newUser(t, l, "user").queue(1), -1)
	c.consume(t)
	l.svc.mu.Lock()
	s := l.svc.links["user"]
	l.svc.mu.Unlock()
	s.calls.Add(maxCalls)
	if _, err := c.h.Status(); !errors.Is(err, queue.ErrUnavailable) {
		t.Errorf("status: %v, want %v", err, queue.ErrUnavailable)
	}
	c.h.Cancel(&c.Consumer)
	wantStatus(t, q, 0, 0, 0)
}

// TestCancelWhileConsuming cancels a consumer that its queue, which is paused, has not taken yet.
// It does not stay when the queue goes on.
func TestCancelWhileConsuming(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	_, answered := publish(q, 1, 2, 16, false, nil)
	testwait.Closed(t, "confirm", answered)
	h := newUser(t, l, "user").queue(1)
	if _, err := q.PrepareDelete(false, false); err != nil {
		t.Fatal(err)
	}
	c := newSink(h, -1)
	consumed := make(chan error, 1)
	go func() { consumed <- h.Consume(&c.Consumer) }()
	testwait.Until(t, "the consumer at the leader", func() bool {
		l.svc.mu.Lock()
		s := l.svc.links["user"]
		l.svc.mu.Unlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.subs) == 1
	})
	h.Cancel(&c.Consumer)
	q.Resume()
	if err := <-consumed; err == nil {
		t.Error("consume: no error, though the consumer was cancelled")
	}
	testwait.Until(t, "the message back and nobody there", func() bool {
		s, err := q.Status()
		return err == nil && s.Consumers == 0 && s.Ready == 1 && s.Unacked == 0
	})
}

// scripted starts a fake leader that responds to each operation with answer, and returns its
// address.
func scripted(t *testing.T, answer func(*peerv1.Operation) []*peerv1.Event) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var leader sync.WaitGroup
	leader.Go(func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		_, _ = io.ReadFull(c, make([]byte, 1+len("user")))
		s := newFramer(c)
		for {
			m := &peerv1.LinkRequest{}
			if _, err := s.receive(m); err != nil {
				return
			}
			r := &peerv1.LinkResponse{}
			for _, o := range m.Operations {
				if o.Hello != nil {
					r.Events = append(r.Events, &peerv1.Event{Welcome: &peerv1.Welcome{Protocol: protocol}})
				} else {
					r.Events = append(r.Events, answer(o)...)
				}
			}
			if s.send(r, true) != nil {
				return
			}
		}
	})
	t.Cleanup(leader.Wait)
	t.Cleanup(func() { _ = ln.Close() })
	return ln.Addr().String()
}

// TestEndBeforeAnswer ends a queue after it has attached a consumer and before it replies. The
// consumer must be notified.
func TestEndBeforeAnswer(t *testing.T) {
	u := newUserAt(t, scripted(t, func(o *peerv1.Operation) []*peerv1.Event {
		k := o.Call
		if k == nil {
			return nil
		}
		return []*peerv1.Event{{Cancelled: &peerv1.Cancelled{Consumer: k.Consume.GetId()}}, {Reply: &peerv1.Reply{Id: k.Id}}}
	}), "user")
	c := newSink(u.queue(1), -1)
	if err := c.h.Consume(&c.Consumer); err == nil {
		t.Error("consume: no error, though the queue is gone")
	}
}

// TestLateAnswer delivers to a consumer whose Consume reply arrives after the timeout. The consumer
// must not be abandoned.
func TestLateAnswer(t *testing.T) {
	t.Parallel()
	var first block.Block
	first.Append(rec(1, 16, false))
	var consume uint64
	var abandoned atomic.Bool
	u := newUserAt(t, scripted(t, func(o *peerv1.Operation) []*peerv1.Event {
		switch k := o.Call; {
		case o.Signal != nil && o.Signal.Kind == peerv1.SignalKind_SIGNAL_KIND_ABANDON:
			abandoned.Store(true)
		case k != nil && k.Method == peerv1.Method_METHOD_CONSUME:
			consume = k.Id
			return []*peerv1.Event{{Deliver: &peerv1.Deliver{Consumer: k.Consume.Id, Records: first.Records, Count: 1}}}
		case k != nil:
			return []*peerv1.Event{{Reply: &peerv1.Reply{Id: consume}}, {Reply: &peerv1.Reply{Id: k.Id}}}
		}
		return nil
	}), "user", func(o *Options) { o.CallTimeout = outwaited() })
	c := newSink(u.queue(1), -1)
	c.consume(t)
	for range 2 { // the answer comes, and then the leader has heard what is said to it
		if _, err := c.h.Status(); err != nil {
			t.Fatal(err)
		}
	}
	u.links.Close()
	if abandoned.Load() || c.cancelled != 1 {
		t.Errorf("abandoned %t, told of the end %d times: want a consumer until the link ends", abandoned.Load(), c.cancelled)
	}
}

// TestLateConsumer attaches a consumer after its caller has timed out. It must be removed again and
// keep no messages.
func TestLateConsumer(t *testing.T) {
	l := newLeader(t)
	u := newUser(t, l, "user", func(o *Options) { o.CallTimeout = 10 * time.Millisecond })
	c := newSink(u.queue(1), -1)
	if err := c.h.Consume(&c.Consumer); !errors.Is(err, queue.ErrUnavailable) {
		t.Fatalf("consume: %v, want %v", err, queue.ErrUnavailable)
	}
	u.links.Notify(leaderName, &peerv1.Notice{Event: []byte("behind")})
	testwait.Until(t, "all that the leader is told", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return len(l.notices) == 1 })
	q := l.declare(queue.Options{ID: 1})
	s := u.links.current(leaderName)
	testwait.Until(t, "the answer", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.calls) == 0 })
	testwait.Until(t, "the end of the consumer", func() bool { st, err := q.Status(); return err == nil && st.Consumers == 0 })
}

// TestCancelWaits checks that CancelWaits unblocks calls to an unresponsive node.
func TestCancelWaits(t *testing.T) {
	l := newLeader(t)
	u := newUser(t, l, "user", func(o *Options) { o.CallTimeout, o.LinkTimeout = time.Hour, time.Hour })
	u.proxy.Stall()
	answers := make(chan error, 2)
	go func() { answers <- u.queue(1).Consume(&newSink(nil, 0).Consumer) }()
	go func() { _, err := u.links.Queue(leaderName, 1).Greet(); answers <- err }()
	s := u.links.current(leaderName)
	testwait.Until(t, "two calls", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.calls) == 2 })
	u.links.CancelWaits()
	for range 2 {
		select {
		case err := <-answers:
			if !errors.Is(err, queue.ErrUnavailable) {
				t.Errorf("error %v, want %v", err, queue.ErrUnavailable)
			}
		case <-time.After(testwait.Patience):
			t.Fatal("somebody still waits")
		}
	}
}
