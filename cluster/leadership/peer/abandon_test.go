package peer

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// served is a queue that reports when a new consumer has had its deliveries.
type served struct {
	*queue.Queue
	done chan struct{}
}

func (s served) Consume(c *queue.Consumer) error {
	defer close(s.done)
	err := s.Queue.Consume(c)
	for range 2 { // the second is in a later round
		_, _ = s.Status()
	}
	return err
}

func TestRepeatedConsumeKeepsTheOrder(t *testing.T) {
	var engine atomic.Pointer[queue.Queue]
	var calls atomic.Int32
	gate, first, second := make(chan struct{}), make(chan struct{}), make(chan struct{})
	l := newLeader(t, func(o *ServiceOptions) {
		o.LinkTimeout = time.Hour
		o.Queue = func(uint64) queue.Handle { return nil }
		o.Await = func(context.Context, uint64) (queue.Handle, error) {
			if calls.Add(1) == 1 {
				<-gate
				return served{engine.Load(), first}, nil
			}
			<-first
			return served{engine.Load(), second}, nil
		}
	})
	engine.Store(l.declare(queue.Options{ID: 1}))
	_, answered := publish(engine.Load(), 0, 4, 16, false, nil)
	testwait.Closed(t, "confirm", answered)
	u := newUser(t, l, "user", func(o *Options) { o.CallTimeout, o.LinkTimeout = time.Millisecond, time.Hour })
	h := u.queue(1)
	old, c := newSink(h, -1), newSink(h, -1)
	old.Prefetch, c.Prefetch = 2, 2
	if err := h.Consume(&old.Consumer); !errors.Is(err, queue.ErrUnavailable) {
		t.Errorf("consume: %v, want %v", err, queue.ErrUnavailable)
	}
	testwait.Until(t, "the first call", func() bool { return calls.Load() == 1 })
	u.links.opts.CallTimeout = time.Hour
	attached := make(chan error, 1)
	go func() { attached <- h.Consume(&c.Consumer) }()
	s := u.links.current(leaderName)
	testwait.Until(t, "the second call", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.calls) == 2 })
	u.links.Notify(leaderName, &peerv1.Notice{Event: []byte("behind")})
	testwait.Until(t, "its arrival", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return len(l.notices) == 1 })

	u.proxy.Stall() // so that this node returns nothing in time
	close(gate)
	testwait.Closed(t, "the second consumer", second)
	u.proxy.Resume()
	testwait.Until(t, "two deliveries", func() bool { return c.count() == 2 })
	if err := <-attached; err != nil || !slices.Equal(c.got, []uint64{0, 1}) {
		t.Errorf("got the messages %v and the error %v, want 0 and 1", c.got, err)
	}
}
