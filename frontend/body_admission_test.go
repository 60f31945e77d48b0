package frontend

import (
	"bytes"
	"math"
	"sync"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestArrivals has bodies of three connections come at a time.
func TestArrivals(t *testing.T) {
	l := &bodyAdmission{limit: 100}
	busy, idle, next := &conn{}, &conn{}, &conn{}
	busy.lastRead.Store(math.MaxInt64)
	enter := func(c *conn, size int64) *admittedBody {
		a, left := l.enter(c, size)
		if (a == nil) == (left == nil) {
			t.Fatalf("got %v and %v", a, left)
		}
		return a
	}
	first := enter(busy, 1000) // no other client is there
	if first == nil || enter(next, 1) == nil {
		t.Fatal("a body waits for one that has no memory yet")
	}
	first.begun.Store(true)
	if enter(next, 1) != nil {
		t.Error("a body beyond the limit does not wait")
	}
	if enter(busy, 1000) == nil {
		t.Error("a body waits for one of its own connection, which cannot go on")
	}
	_, left := l.enter(next, 1)
	l.leave(first)
	<-left
	if enter(next, 1) == nil {
		t.Error("a body waits for one that is complete")
	}
	enter(idle, 1000).begun.Store(true)
	if enter(next, 1) == nil {
		t.Error("a body waits for a client that sends nothing")
	}
}

// TestManyLargeBodies has more clients send large messages than there is room for at a time.
func TestManyLargeBodies(t *testing.T) {
	s := startServer(t, Options{ArrivingBytes: 3 << 20})
	body := bytes.Repeat([]byte{1}, 2<<20)
	var wg sync.WaitGroup
	for range 6 {
		c := s.openChannel()
		c.send(1, &wire.ConfirmSelect{})
		expect[*wire.ConfirmSelectOk](c, 1)
		wg.Go(func() {
			for range 3 {
				c.raw(largeMessage("nowhere", body, 100_000))
			}
		})
		defer func() {
			for tag := range uint64(3) {
				if ack := expect[*wire.BasicAck](c, 1); ack.DeliveryTag != tag+1 {
					t.Errorf("got %+v", ack)
				}
			}
		}()
	}
	wg.Wait()
	testwait.Until(t, "without bodies on their way", func() bool {
		s.bodies.mu.Lock()
		defer s.bodies.mu.Unlock()
		return len(s.bodies.open) == 0
	})
}

// TestWithoutIPv6 is about addresses that a machine without IPv6 does not have.
func TestWithoutIPv6(t *testing.T) {
	for _, c := range []struct {
		address string
		err     error
		want    bool
	}{
		{"[::1]:5672", syscall.EADDRNOTAVAIL, true},
		{"[::1]:5672", syscall.EAFNOSUPPORT, true},
		{"[::1]:5672", syscall.EADDRINUSE, false},
		{"[::1]:5672", nil, false},
		{"[2001:db8::1]:5672", syscall.EADDRNOTAVAIL, false},
		{"127.0.0.1:5672", syscall.EADDRNOTAVAIL, false},
	} {
		if got := lacksIPv6(c.address, c.err); got != c.want {
			t.Errorf("%s, %v: got %v", c.address, c.err, got)
		}
	}
}
