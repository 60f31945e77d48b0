package link

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestCallWaitsWhileTheReaderPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const pause = 10*callTimeout - time.Second
		c := &remoteConn{line: line{unread: maxUnread + 1}}
		source, begin := &channel{conn: c, inbox: inbox{unread: c.unread}}, time.Now()
		time.AfterFunc(pause, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			source.take(&c.line)
		})
		c.mu.Lock()
		defer c.mu.Unlock()
		if _, err := (&channel{conn: c}).call(t.Context(), &wire.ExchangeBind{}); err != errNoAnswer || time.Since(begin) < pause+callTimeout {
			t.Errorf("got %v after %v, want a full timeout after the pause", err, time.Since(begin))
		}
	})
}

func TestAcknowledgementsAreBounded(t *testing.T) {
	t.Parallel()
	ch := &channel{conn: new(remoteConn)}
	for _, tag := range []uint64{1, 2, 4} {
		f, _, _ := wire.ParseFrame(wire.AppendMethod(nil, 1, &wire.BasicDeliver{DeliveryTag: tag}), maxFrame)
		if err := ch.handleMethod(f.Payload); (err != nil) != (tag == 4) {
			t.Errorf("tag %d: %v", tag, err)
		}
	}
	ch.conn.unsentAcks = maxUnsentAcks - 1
	if first, second := ch.Ack(1), ch.Ack(2); first != nil || second != errNotReading {
		t.Errorf("got %v and %v, want only the second refused", first, second)
	}
}
