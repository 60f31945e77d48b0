package frontend

import (
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// catchingUp is a node whose metadata takes that long to become current.
type catchingUp time.Duration

func (catchingUp) Current() bool { return false }

func (c catchingUp) AwaitRoutes(cancel <-chan struct{}) error { return c.AwaitRights(cancel) }

func (c catchingUp) AwaitRights(<-chan struct{}) error {
	time.Sleep(time.Duration(c))
	return nil
}

// TestLeaseStandsStillWhileTheNodeIsBehind holds a client back for twice its lease. All sleeps are on
// fake time.
func TestLeaseStandsStillWhileTheNodeIsBehind(t *testing.T) {
	for name, wait := range map[string]func(*Deliveries) error{
		"rights": func(d *Deliveries) error { return d.c.awaitRights() },
		"routes": func(d *Deliveries) error { return d.ch.publishers[0].awaitRoutes() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLeaseRig(t)
				l.d.c.opts.Currency = catchingUp(2 * time.Hour)
				expect := func(offset uint64, want ...queue.Outcome) {
					t.Helper()
					synctest.Wait()
					if got := l.outcomesOf(offset); !slices.Equal(got, want) {
						t.Fatalf("offset %d has the outcomes %v, want %v", offset, got, want)
					}
				}
				for offset := range uint64(3) {
					l.deliver(1 + offset)
				}
				l.d.reviewLimits()
				time.Sleep(30 * time.Minute)
				check(wait(l.d))
				check(l.ack(1, false))
				expect(1, queue.Ack)

				l.d.Extend(3, 3)
				time.Sleep(25 * time.Minute)
				expect(2)
				time.Sleep(10 * time.Minute)
				expect(2, queue.Abandon)
				expect(3)
				time.Sleep(30 * time.Minute)
				expect(3, queue.Abandon)
			})
		})
	}
}

// TestAckClockWithOverlappingStops sleeps on fake time.
func TestAckClockWithOverlappingStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k AckClock
		begin := k.now()
		for i, step := range []struct {
			do    func()
			shows time.Duration // a minute later
		}{
			{k.Stop, 0}, {k.Stop, 0}, {k.Start, 0}, {k.Start, time.Minute},
			{k.Stop, time.Minute}, {k.Start, 2 * time.Minute},
			{k.Stop, 2 * time.Minute}, {k.free, 3 * time.Minute}, {k.Start, 4 * time.Minute}, {k.Stop, 5 * time.Minute},
		} {
			step.do()
			time.Sleep(time.Minute)
			if got := k.now().Sub(begin); got != step.shows {
				t.Fatalf("after step %d the clock shows %v, want %v", i, got, step.shows)
			}
		}
	})
}

// TestLeasesOfABlockedClientRunOnceItHasLeft has a worker die during an alarm, without heartbeats.
func TestLeasesOfABlockedClientRunOnceItHasLeft(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells of a hang-up behind unread input")
	}
	t.Parallel()
	s := startServer(t, Options{})
	dying, other := s.OpenChannel(), s.OpenChannel()
	dying.Send(1, &wire.QueueDeclare{Queue: "jobs", Durable: true})
	testfront.Expect[*wire.QueueDeclareOk](dying, 1)
	dying.Raw(testfront.Publish(1, "", "jobs", "job"))
	dying.Send(1, &wire.BasicQos{PrefetchCount: 1})
	testfront.Expect[*wire.BasicQosOk](dying, 1)
	dying.Send(1, &wire.BasicConsume{Queue: "jobs", Arguments: wire.Table{{Name: "x-ack-lease", Value: wire.Int64(500)}}})
	testfront.Expect[*wire.BasicConsumeOk](dying, 1)
	testfront.Expect[*wire.BasicDeliver](dying, 1)
	dying.Content(1)

	s.Blocked("low on disk")
	dying.Raw(testfront.Publish(1, "", "nowhere", "result"))
	testwait.Until(t, "the worker is blocked", func() bool {
		return slices.ContainsFunc(s.Connections(), func(c Connection) bool { return c.BlockedByNode })
	})
	check(dying.Conn.Close())
	other.Send(1, &wire.BasicConsume{Queue: "jobs"})
	testfront.Expect[*wire.BasicConsumeOk](other, 1)
	testfront.Expect[*wire.BasicDeliver](other, 1)
}
