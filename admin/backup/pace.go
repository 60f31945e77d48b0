package backup

import (
	"context"
	"time"
)

// pace is a rate limiter.
type pace struct {
	rate int64     // bytes in a second, 0 for no limit
	next time.Time // when the next byte may go
}

// paceAhead is how far a pace may run ahead, so that it does not wait for each block.
const paceAhead = 50 * time.Millisecond

// wait waits until n more bytes fit the rate. times, if above 1, multiplies the rate.
func (p *pace) wait(ctx context.Context, n int, times int64) error {
	if p.rate <= 0 {
		return nil
	}
	now := time.Now()
	if p.next.Before(now) {
		p.next = now
	}
	p.next = p.next.Add(time.Duration(float64(n) / float64(p.rate*max(times, 1)) * float64(time.Second)))
	ahead := p.next.Sub(now)
	if ahead < paceAhead {
		return nil
	}
	select {
	case <-time.After(ahead):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
