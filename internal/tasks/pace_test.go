package tasks

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop, begin := make(chan struct{}), time.Now()
		pace := Pace(stop, 2<<20, PaceAhead)
		for range 1 << 10 {
			pace(1 << 10)
		}
		if !pace(3<<20) || time.Since(begin).Round(time.Millisecond) != 2*time.Second {
			t.Errorf("4 MiB took %v, want 2s", time.Since(begin))
		}
		if !Pace(stop, 0, 0)(1 << 30) {
			t.Error("work without a limit was stopped")
		}
		close(stop)
		if pace(1) || pace(1<<30) || time.Since(begin).Round(time.Millisecond) != 2*time.Second {
			t.Error("the reader continues or waits after the stop")
		}
	})
}
