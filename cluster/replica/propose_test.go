package replica

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/raftlag"
)

func TestProposeByWhatIsInFlight(t *testing.T) {
	for _, c := range []struct {
		name           string
		entries, bytes int // in flight
		size           int
		lazy           bool
		after          time.Duration
		want           bool
	}{
		{name: "alone", size: 16, want: true},
		{name: "just behind another", entries: 1, size: 16, after: minGap - 1},
		{name: "one gap behind another", entries: 1, size: 16, after: minGap, want: true},
		{name: "full", entries: 1, size: maxEntry, want: true},
		{name: "too many entries", entries: maxProposals, size: maxEntry, after: time.Hour},
		{name: "too many bytes", entries: 1, bytes: maxFlight, size: maxEntry, after: time.Hour},
		{name: "lazy", size: 16, lazy: true, after: lazyPause - 1},
		{name: "lazy for long", size: 16, lazy: true, after: lazyPause, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newProposer(newLeaderLog(&Group{opts: Options{Now: func() int64 { return 1 }}, member: &member{lag: raftlag.New(raftlag.Options{})}}, 1))
			defer p.timer.Stop()
			for range 2 { // the second round reuses the timers
				for range c.entries {
					p.flight.add(c.bytes, time.Now())
				}
				op := put(0, 1, c.size)
				op.Lazy = c.lazy
				p.r.Submit(op)
				if !c.lazy {
					<-p.r.wake
				}
				waited := !p.due()
				time.Sleep(c.after)
				synctest.Wait()
				woken := len(p.r.wake) > 0
				if got := p.due(); got != c.want || woken != (got && waited) {
					t.Errorf("%s: due is %t, and woken %t", c.name, got, woken)
				}
				if woken {
					<-p.r.wake
				}
				p.r.take()
				for range c.entries {
					p.flight.remove(flying{at: time.Now(), bytes: c.bytes}, time.Now())
				}
			}
		})
	}
}

func TestGapFollowsRoundTripAndSync(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name                      string
		least, commit, sync, want time.Duration
	}{
		{"quick network and disks", ms / 4, ms / 4, ms / 10, minGap},
		{"slow disks", 25 * ms, 25 * ms, 10 * ms, 10 * ms},
		{"a slow disk at the leader", 4 * ms, 4 * ms, 500 * ms, 2 * ms},
		{"distant followers", 320 * ms, 320 * ms, ms, 10 * ms},
		{"busy nodes", 3 * ms, 5 * ms, ms, 3 * ms},
	} {
		f, now := flight{least: c.least, commit: c.commit}, time.Now()
		f.add(1, now)
		if got := f.wait(now, c.sync); got != c.want {
			t.Errorf("%s: entries are %v apart, want %v", c.name, got, c.want)
		}
	}
}

// A longer route looks like queueing at first.
func TestGapShrinksAgainAfterTheRoundTripGrows(t *testing.T) {
	const near, far = 2 * time.Millisecond, 64 * time.Millisecond
	f, now := flight{}, time.Now()
	f.add(1, now)
	for _, took := range slices.Concat([]time.Duration{near}, slices.Repeat([]time.Duration{far}, 80)) {
		f.remove(f.add(1, now), now.Add(took))
	}
	if got := f.wait(now, time.Millisecond); got > far/maxDepth {
		t.Errorf("entries are %v apart, want at most %v", got, far/maxDepth)
	}
}

func TestBytesInFlightFollowTheRoundTrip(t *testing.T) {
	for trip, want := range map[time.Duration]int{time.Millisecond: 4, 20 * time.Millisecond: 7, time.Second: 17} {
		f, now := flight{limit: maxFlight}, time.Now()
		f.remove(f.add(1, now), now.Add(trip))
		f.remove(f.add(maxEntry, now), now.Add(time.Minute)) // it has queued behind other groups
		for !f.full() {
			f.add(maxEntry, now)
		}
		if f.entries != want {
			t.Errorf("a round trip of %v admits %d full entries, want %d", trip, f.entries, want)
		}
	}
}
