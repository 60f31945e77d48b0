package amqp091

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Who publishes to many queues has more read at once, if there is more.
func TestReadsMoreForManyQueues(t *testing.T) {
	for _, c := range []struct {
		queues int
		more   bool // than was read
		want   bool
	}{{manyQueues, true, true}, {manyQueues, false, false}, {1, true, false}} {
		r := newRig(t, &sink{})
		var frames []byte
		for _, id := range []uint16{1, 2} { // their queues count together
			r.open(id)
			for i := range (c.queues + 1) / 2 {
				name := fmt.Sprintf("q%d-%d", id, i)
				r.queue(name, &takingQueue{})
				frames = append(frames, publish(id, "", name, body16)...)
			}
		}
		r.c.in.buf, r.c.in.r, r.c.in.w = frames, 0, len(frames)
		if !c.more {
			r.c.in.buf = append(frames, 0)
		}
		_, err := r.c.chunk()
		r.must(err)
		if got := r.c.spreads(); got != c.want {
			t.Errorf("%+v: reads more: %v", c, got)
		}
		r.c.flush()
		r.c.in.buf = nil
	}
}

// A client that publishes more than fits into the read buffer to an exchange that does not exist has its channel closed, and no more.
func TestFloodToMissingExchange(t *testing.T) {
	s := startServer(t, Options{})
	c := s.openChannel()
	var frames []byte
	for len(frames) < 4*largeInput {
		frames = append(frames, publish(1, "nope", "k", body16)...)
	}
	c.raw(frames)
	c.expectClose(1, "NOT_FOUND - no exchange 'nope' in vhost '/'", wire.KeyBasicPublish)
	c.channel(2)
	c.sync(2)
}

// What a channel that is being closed has published is not counted: it is gone.
func TestClosingChannelSpreadsNothing(t *testing.T) {
	r := newRig(t, &sink{})
	ch := r.open(1)
	r.c.touch(ch)
	r.c.in.buf, r.c.in.r, r.c.in.w = make([]byte, 1), 1, 1
	pub := ch.pub
	ch.pub, ch.state = nil, channelClosing
	if r.c.spreads() {
		t.Error("reads more for a channel that is being closed")
	}
	ch.pub, ch.state, r.c.in.buf = pub, channelOpen, nil
}
