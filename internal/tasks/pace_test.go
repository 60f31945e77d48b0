package tasks

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop, begin := make(chan struct{}), time.Now()
		pace := Pace(stop, 2<<20, 1<<10)
		for range 1 << 10 { // counts as 1 MiB
			pace(1)
		}
		if !pace(3<<20) || time.Since(begin) != 2*time.Second {
			t.Errorf("4 MiB took %v, want 2s", time.Since(begin))
		}
		close(stop)
		if pace(1) || pace(1<<30) || time.Since(begin) != 2*time.Second {
			t.Error("the reader continues or waits after the stop")
		}
	})
}
