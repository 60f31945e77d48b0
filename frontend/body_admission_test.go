package frontend

import (
	"bytes"
	"math"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestArrivals has bodies of three connections come at a time.
func TestArrivals(t *testing.T) {
	l := &bodyAdmission{limit: 100}
	busy, idle, next := &Conn{}, &Conn{}, &Conn{}
	busy.lastRead.Store(math.MaxInt64)
	idle.lastRead.Store(math.MinInt64)
	enter := func(c *Conn, size int64) *admittedBody {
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
		c := s.OpenChannel()
		c.Send(1, &wire.ConfirmSelect{})
		testfront.Expect[*wire.ConfirmSelectOk](c, 1)
		wg.Go(func() {
			for range 3 {
				c.Raw(largeMessage("nowhere", body, 100_000))
			}
		})
		defer func() {
			for tag := range uint64(3) {
				if ack := testfront.Expect[*wire.BasicAck](c, 1); ack.DeliveryTag != tag+1 {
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

type flushless struct{ Client }

func (flushless) Flush() {}

func TestAdmitFrame(t *testing.T) {
	s := &Server{bodies: bodyAdmission{limit: 100}}
	first, second := &Conn{srv: s, client: flushless{}}, &Conn{srv: s, client: flushless{}}
	first.lastRead.Store(math.MaxInt64)
	first.AdmitFrame(60)
	var wg sync.WaitGroup
	wg.Go(func() { second.AdmitFrame(60) })
	testwait.Until(t, "the second frame waits", func() bool { return second.paused.Load() > 0 })
	s.alarm.Store(new(alarm))
	if first.AdmitFrame(60); first.blockDue.Load() {
		t.Error("an alarm stops a frame that has its memory already")
	}
	first.ReleaseFrame()
	if wg.Wait(); !second.blockDue.Load() || len(s.bodies.open) > 0 {
		t.Error("a frame is admitted during an alarm")
	}
}
