package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTickersAreInStep(t *testing.T) {
	const period = 500 * time.Millisecond
	for _, late := range []time.Duration{0, time.Millisecond, 130 * time.Millisecond, period - 1} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(late) // on the clock of synctest, which begins at a whole second: it takes no time
			last := time.Now()
			tick := NewTicker(period)
			defer tick.Stop()
			for i, want := 0, period-late; i < 3; i, want = i+1, period {
				now := <-tick.C()
				if off, passed := time.Duration(now.UnixNano())%period, now.Sub(last); off != 0 || passed != want {
					t.Errorf("made %v late: tick %d is %v out of step, %v after the one before", late, i, off, passed)
				}
				last = now
			}
		})
	}
}

func TestWorkDoesNotShiftTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, tick := time.Now(), NewTicker(time.Second)
		defer tick.Stop()
		for _, step := range []struct{ work, next time.Duration }{{0, 1000}, {3, 2000}, {2500, 4500}, {0, 5000}, {1000, 6000}, {0, 7000}} {
			time.Sleep(step.work * time.Millisecond) // on the clock of synctest
			tick.C()                                 // a select that another case wins
			<-tick.C()
			if got, want := time.Since(began), step.next*time.Millisecond; got != want {
				t.Fatalf("tick at %v, want %v", got, want)
			}
		}
	})
}
