package peer

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestLargeDeliveriesKeepToTheirShare(t *testing.T) {
	t.Parallel()
	const large = 300_000
	var pool share.Pool
	pool.Resize(large)
	l := newLeader(t, func(o *ServiceOptions) {
		o.Share = func(id uint64) share.Holding { return share.Holding{Pool: &pool, Tenant: fmt.Sprint(id / 10)} }
	})
	u := newUser(t, l, "user")
	read := func(id uint64, size, room int) *sink {
		l.declare(queue.Options{ID: id})
		s, p := newSink(u.queue(id), room), new(queue.Publication)
		s.NoAck = true
		s.consume(t)
		p.Block.Append(rec(id, size, false))
		l.queue(id).Publish(p)
		return s
	}
	stalled := read(1, large, 0)
	testwait.Until(t, "the charge", func() bool { return pool.Used() >= large })
	behind := read(2, large, -1)
	read(3, 100, -1).want(t, []uint64{3})
	read(11, large, -1).want(t, []uint64{11}) // of another tenant
	if s, _ := l.queue(2).Status(); s.Ready != 1 {
		t.Error("a large message has left its queue above the share")
	}
	stalled.give(1)
	behind.want(t, []uint64{2})
	testwait.Until(t, "all is given back", func() bool { return pool.Used() == 0 })
}
