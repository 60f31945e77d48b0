package clock

import "time"

// Ticker ticks when the system clock reaches a multiple of its period, so all Tickers are aligned.
// An idle node then wakes once for all its periodic checks; waking costs more than the checks do. A
// Ticker belongs to one goroutine.
type Ticker struct {
	timer  *time.Timer
	period time.Duration
	due    time.Time // of the tick that timer is set for
}

// NewTicker returns a Ticker. Its first tick comes within a period.
func NewTicker(period time.Duration) *Ticker {
	wait := UntilTick(period)
	return &Ticker{due: time.Now().Add(wait), timer: time.NewTimer(wait), period: period}
}

// UntilTick returns the time until Tickers of that period tick.
func UntilTick(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}

// C returns the tick channel. Call it again for every tick. A late caller gets one tick at once.
func (t *Ticker) C() <-chan time.Time {
	late := time.Since(t.due)
	if late < 0 {
		return t.timer.C
	}
	missed := late.Truncate(t.period)
	if received := !t.timer.Stop(); received {
		missed = max(missed, t.period)
	}
	t.due = t.due.Add(missed)
	t.timer.Reset(time.Until(t.due))
	return t.timer.C
}

// Stop ends the ticks. C must not be called afterwards.
func (t *Ticker) Stop() { t.timer.Stop() }
