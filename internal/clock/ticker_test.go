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
			time.Sleep(late)
			last := time.Now()
			tick := NewTicker(period)
			defer tick.Stop()
			for i, most := 0, 2*period; i < 3; i, most = i+1, period {
				now := <-tick.C
				if off, passed := time.Duration(now.UnixNano())%period, now.Sub(last); off != 0 || passed < period || passed > most {
					t.Errorf("made %v late: tick %d is %v out of step, %v after the one before", late, i, off, passed)
				}
				last = now
			}
		})
	}
}

func TestTickerStops(t *testing.T) {
	for _, after := range []time.Duration{0, 1500 * time.Millisecond} { // before it is in step, and after
		synctest.Test(t, func(t *testing.T) {
			tick := NewTicker(time.Second)
			time.Sleep(after)
			tick.Stop()
			select {
			case <-tick.C:
				t.Errorf("a ticker that was stopped after %v has ticked", after)
			case <-time.After(time.Minute):
			}
		})
	}
}
