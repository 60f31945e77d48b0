package clock

import "time"

// Ticker ticks when the system clock reaches a multiple of its period, so all Tickers are aligned.
// An idle node then wakes once for all its periodic checks; waking costs more than the checks do. A
// Ticker belongs to one goroutine.
type Ticker struct {
	ticker *time.Ticker
	period time.Duration
	first  time.Time // time of the first tick; zero once it has passed
}

// NewTicker returns a Ticker. Its first tick comes within a period.
func NewTicker(period time.Duration) *Ticker {
	now := time.Now()
	wait := period - time.Duration(now.UnixNano())%period
	return &Ticker{ticker: time.NewTicker(wait), period: period, first: now.Add(wait)}
}

// C returns the tick channel. Call it again for every tick.
func (t *Ticker) C() <-chan time.Time {
	if !t.first.IsZero() && !time.Now().Before(t.first) {
		t.first = time.Time{}
		t.ticker.Reset(t.period)
	}
	return t.ticker.C
}

// Stop ends the ticks. C must not be called afterwards.
func (t *Ticker) Stop() { t.ticker.Stop() }
