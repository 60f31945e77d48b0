package doctor

import (
	"testing"
	"time"
)

// TestSkew shows that only what the way there and back cannot explain counts as a wrong clock.
func TestSkew(t *testing.T) {
	t.Parallel()
	sent := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, c := range []struct{ there, want time.Duration }{
		{0, 0},
		{time.Second, 0},
		{4 * time.Second, 0},
		{5 * time.Second, time.Second},
		{-3 * time.Second, -3 * time.Second},
	} {
		r := ClockReading{Sent: sent, Took: 4 * time.Second, There: sent.Add(c.there)}
		if got := r.skew(); got != c.want {
			t.Errorf("a clock that showed %v, within 4s: %v, want %v", c.there, got, c.want)
		}
	}
}
