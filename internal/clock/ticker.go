package clock

import (
	"sync"
	"time"
)

// Ticker is a time.Ticker that falls into step with the others of its kind: it ticks when the machine's clock shows a multiple of its period. An idle node
// then wakes up once for all that it looks after, and waking up costs more than the looks.
type Ticker struct {
	C <-chan time.Time

	mu      sync.Mutex
	ticker  *time.Ticker
	align   *time.Timer
	stopped bool
}

// NewTicker returns a Ticker. Its first tick comes after one to two periods.
func NewTicker(period time.Duration) *Ticker {
	t := &Ticker{ticker: time.NewTicker(2 * period)}
	t.C = t.ticker.C
	t.align = time.AfterFunc(period-time.Duration(time.Now().UnixNano())%period, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.stopped {
			t.ticker.Reset(period)
		}
	})
	return t
}

// Stop ends the ticks.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.align.Stop()
	t.ticker.Stop()
}
