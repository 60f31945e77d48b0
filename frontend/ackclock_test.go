package frontend

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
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
		var k ackClock
		begin := k.now()
		for i, step := range []struct {
			do    func()
			shows time.Duration // a minute later
		}{
			{k.stop, 0}, {k.stop, 0}, {k.start, 0}, {k.start, time.Minute},
			{k.stop, time.Minute}, {k.start, 2 * time.Minute},
		} {
			step.do()
			time.Sleep(time.Minute)
			if got := k.now().Sub(begin); got != step.shows {
				t.Fatalf("after step %d the clock shows %v, want %v", i, got, step.shows)
			}
		}
	})
}
