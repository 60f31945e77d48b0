package frontend

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// Publishers that always have work get the share that is set, all together, and one that has little
// hardly waits.
func TestPublisherShare(t *testing.T) {
	const work, run = 200 * time.Microsecond, 20 * time.Second
	for _, publishers := range []int{1, 3, 10, 100} {
		for _, share := range []int{1, 5, 50} {
			srv := &Server{}
			srv.pausing.Store(int32(publishers - 1)) // as the one that asks is not counted yet
			busy := time.Duration(0)
			for range publishers {
				c := &Conn{srv: srv, opts: &Options{PublisherShare: share}}
				for now := time.Duration(0); now < run; {
					now += work
					busy += work
					now += max(0, c.charge(work, now))
				}
			}
			all := run * time.Duration(runtime.GOMAXPROCS(0))
			if got := 100 * float64(busy) / float64(all); got < 0.9*float64(share) || got > 1.1*float64(share) {
				t.Errorf("%d publishers with a share of %d%% used %.2f%% of the processors", publishers, share, got)
			}
			c := &Conn{srv: srv, opts: &Options{PublisherShare: share}}
			if pause := c.charge(100*time.Nanosecond, run); pause > 0 && publishers <= 10 {
				t.Errorf("one that publishes little waits for %v beside %d with a share of %d%%", pause, publishers, share)
			}
		}
	}
}

// A pause is no work, for which there would be another pause.
func TestPauseIsNoWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
		const pause = time.Second
		c := &Conn{srv: &Server{}, opts: &Options{PublisherShare: 5}, Conn: transport.NewLocal("", "", 0), born: time.Now(), interrupt: make(chan struct{})}
		defer c.In.Turns.Rest()
		c.flow.Behind(true)
		c.In.Turns.Next(0)
		c.gave.Store(1)
		c.due = pause
		c.takeTurn(c.born.Add(time.Millisecond))
		if waited := time.Since(c.born); waited < pause {
			t.Fatalf("went on after %v, want a pause of %v", waited, pause)
		}
		if took := c.In.Turns.Next(time.Since(c.born)); took > pause/2 {
			t.Errorf("%v count as work after a pause of %v", took, pause)
		}
	})
}

// laggingQueue tells its publishers whether its consumers lag.
type laggingQueue struct {
	testfront.TakingQueue
	behind bool
}

func (q *laggingQueue) Publish(p *queue.Publication) {
	p.Flow.Behind(q.behind)
	q.TakingQueue.Publish(p)
}

// A busy reader is charged only for publishing without confirms to a queue that lags.
func TestShareAppliesToUnconfirmedFloods(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // one busy reader crowds the node
	for _, tc := range []struct {
		share                    int
		behind, confirm, charged bool
	}{
		{share: 5, behind: true, charged: true},
		{share: 5},
		{share: 5, behind: true, confirm: true},
		{share: 100, behind: true},
	} {
		r := newRig(t, &testfront.Sink{})
		r.c.opts.PublisherShare = tc.share
		r.Queue("q", &laggingQueue{behind: tc.behind})
		if ch := r.open(1); tc.confirm {
			ch.pub.SelectConfirm()
		}
		r.c.In.Turns.Next(0)
		r.feed(testfront.Publish(1, "", "q", "body"))
		r.c.takeTurn(r.c.born.Add(time.Millisecond))
		r.c.In.Turns.Rest()
		if (r.c.due > 0) != tc.charged {
			t.Errorf("%+v: the next turn is due at %v", tc, r.c.due)
		}
	}
}
