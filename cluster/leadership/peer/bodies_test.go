package peer

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestRecentBodiesAgree(t *testing.T) {
	random := testwait.Rand(t)
	t.Parallel()
	var sender, receiver recentBodies
	for _, again := range []uint32{1, 5, 1 << 31} {
		if _, err := receiver.received(nil, again); err == nil {
			t.Errorf("body %d is known before any was sent", again)
		}
	}
	text := []byte("abcdefgh")
	for range 1000 {
		body := text[random.IntN(4):][:random.IntN(3)]
		if got, err := receiver.received(sender.send(body)); err != nil || string(got) != string(body) {
			t.Fatalf("got %q, %v; want %q", got, err, body)
		}
	}
}

// TestTailsAreForgottenAtBothEnds sleeps on fake time.
func TestTailsAreForgottenAtBothEnds(t *testing.T) {
	const size = 64 << 10
	for version, want := range map[uint32][2]int64{packingProtocol: {4 * size, 4 * size}, clearingProtocol: {2 * size, 0}} {
		synctest.Test(t, func(t *testing.T) {
			memory := budget.New(32*2*size, budget.Patience)
			var sender sentBodies
			var receiver receivedBodies
			sender.open(memory)
			receiver.open(memory)
			frame := func(body []byte) int64 {
				if sender.expire(version) {
					receiver.clear(version)
				}
				if got, err := receiver.receiveTail(sender.sendTail(body)); err != nil || !bytes.Equal(got, body) {
					t.Fatalf("protocol %d: a body has changed; error %v", version, err)
				}
				return memory.Used(budget.ReceivedBodies)
			}
			var most int64
			for i := range byte(10) {
				body := bytes.Repeat([]byte{i}, size)
				most = max(most, frame(body), frame(body))
			}
			time.Sleep(bodypack.IdleTime) // the link falls idle, on fake time
			if got := [2]int64{most, frame(nil)}; got != want {
				t.Errorf("protocol %d: the receiver holds %v bytes when busy and when idle, want %v", version, got, want)
			}
			sender.close()
			receiver.close()
			if memory.Input() != 0 {
				t.Errorf("protocol %d: %d bytes stay charged", version, memory.Input())
			}
		})
	}
}

// bodySink notes where the last body lies.
type bodySink struct {
	*sink
	at *byte
}

func (s *bodySink) Deliver(c *queue.Consumer, pieces []queue.Piece) {
	s.at = &pieces[0].Tail[0]
	s.sink.Deliver(c, pieces)
}

func TestSharedBodyCrossesOnce(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	u := newUser(t, l, "user")
	r, copies := rec(7, block.LargeBody, false), map[*byte]bool{}
	for id := uint64(1); id <= 3; id++ {
		l.declare(queue.Options{ID: id})
		h, p := u.queue(id), &queue.Publication{}
		s := &bodySink{sink: newSink(h, -1)}
		s.Receiver = s
		s.consume(t)
		p.Block.Append(r)
		h.Publish(p)
		s.want(t, []uint64{7})
		copies[s.at] = true
	}
	if len(copies) != 1 {
		t.Errorf("%d copies of the body came back, want 1", len(copies))
	}
}
