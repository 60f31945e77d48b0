package frontend

import (
	"testing"
	"time"
)

// TestReadPacer follows clients that write every 100 µs for a minute.
func TestReadPacer(t *testing.T) {
	const gap = 100 * time.Microsecond
	for name, c := range map[string]struct {
		messages, size int     // of a write
		window         int     // writes after which the client waits for their effect
		least, most    float64 // share of the time in pauses
	}{
		"fast and steady":  {10, 70, 1000, 0.95, 1},
		"slow":             {1, 70, 1000, 0, 0},
		"large messages":   {10, 1000, 1000, 0, 0},
		"awaiting replies": {10, 70, 1, 0, 0.001},
		"with a window":    {10, 70, 8, 0, 0.006},
	} {
		var p readPacer
		var paused time.Duration
		for now, writes := gap, 1; now < time.Minute; {
			if p.next(now, writes*c.messages, writes*c.messages*c.size) {
				now, paused, writes = now+readPause, paused+readPause, min(c.window, int(readPause/gap))
			} else {
				now, writes = now+gap, 1
			}
		}
		if share := paused.Minutes(); share < c.least || share > c.most {
			t.Errorf("%s: paused for %.4f of the time, want %v to %v", name, share, c.least, c.most)
		}
	}
}

// A client whose writes are late for one pause, and then catch up, is not waiting for anything.
func TestReadPacerBearsLateWrites(t *testing.T) {
	var p readPacer
	now := time.Duration(0)
	for !p.next(now, 10, 700) {
		now += readPause / 10
	}
	for i, messages := range []int{20, 180, 100} {
		if now += readPause; !p.next(now, messages, 70*messages) {
			t.Fatalf("the spell ends at read %d", i)
		}
	}
}
