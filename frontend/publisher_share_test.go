package frontend

import (
	"runtime"
	"testing"
	"time"

	"github.com/brokerd/brokerd/frontend/transport"
)

// Publishers that always have work get the share that is set, all together, and one that has little hardly waits.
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
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const pause = time.Second
	c := &Conn{srv: &Server{}, opts: &Options{PublisherShare: 5}, Conn: transport.NewLocal("", "", 0), born: time.Now(), interrupt: make(chan struct{})}
	defer c.In.Turns.Rest()
	c.flow.Behind(true)
	c.In.Turns.Next(0)
	c.gave.Store(true)
	c.due = pause
	c.takeTurn(c.born.Add(time.Millisecond))
	if waited := time.Since(c.born); waited < pause {
		t.Fatalf("went on after %v, want a pause of %v", waited, pause)
	}
	if took := c.In.Turns.Next(time.Since(c.born)); took > pause/2 {
		t.Errorf("%v count as work after a pause of %v", took, pause)
	}
}
