package frontend

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestOnlyLargeDeliveriesWaitForTheShare(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{Budget: budget.New(64<<20, time.Hour)})
	unread := share.Holding{Pool: &s.Budget().Output, Tenant: "/"}
	unread.Set(16 << 20)
	consume := func(size int) *testfront.Client {
		c := s.OpenChannel()
		c.Send(1, &wire.QueueDeclare{Exclusive: true})
		name := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
		c.Send(1, &wire.BasicConsume{Queue: name})
		testfront.Expect[*wire.BasicConsumeOk](c, 1)
		c.Raw(largeMessage(name, make([]byte, size), 100_000))
		return c
	}
	large := consume(300_000)
	testwait.Until(t, "the consumer waits", s.output.polled.Load)
	testfront.Expect[*wire.BasicDeliver](consume(100), 1)
	large.Sync(1) // fails on a delivery
	unread.Set(0)
	testfront.Expect[*wire.BasicDeliver](large, 1)
	check(large.Conn.Close())
	testwait.Until(t, "all is given back", func() bool { return s.Budget().Output.Used() == 0 })
}

func TestOnlyLargeGetsWaitForTheShare(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{Budget: budget.New(64<<20, time.Hour)})
	unread := share.Holding{Pool: &s.Budget().Output, Tenant: "/"}
	unread.Set(16 << 20)
	get := func(size int) *testfront.Client {
		c := s.OpenChannel()
		c.Send(1, &wire.QueueDeclare{Exclusive: true})
		name := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
		c.Raw(largeMessage(name, make([]byte, size), 100_000))
		c.Send(1, &wire.BasicGet{Queue: name, NoAck: true})
		return c
	}
	large := get(300_000)
	testwait.Until(t, "the get waits", func() bool { return s.OutputWaiting() == 1 })
	testfront.Expect[*wire.BasicGetOk](get(100), 1)
	unread.Set(0)
	testfront.Expect[*wire.BasicGetOk](large, 1)
}
