package clock

import "time"

// Ticker is a time.Ticker that is in step with the others of its kind: it ticks when the machine's clock shows a multiple of its period. An idle node
// then wakes up once for all that it looks after, and waking up costs more than the looks. It is for one goroutine.
type Ticker struct {
	ticker *time.Ticker
	period time.Duration
	first  time.Time // of the ticks; zero when that is past
}

// NewTicker returns a Ticker. Its first tick comes within a period.
func NewTicker(period time.Duration) *Ticker {
	now := time.Now()
	wait := period - time.Duration(now.UnixNano())%period
	return &Ticker{ticker: time.NewTicker(wait), period: period, first: now.Add(wait)}
}

// C returns the channel of the ticks. It must be called anew for each one.
func (t *Ticker) C() <-chan time.Time {
	if !t.first.IsZero() && !time.Now().Before(t.first) {
		t.first = time.Time{}
		t.ticker.Reset(t.period)
	}
	return t.ticker.C
}

// Stop ends the ticks. C must not be called afterwards.
func (t *Ticker) Stop() { t.ticker.Stop() }
