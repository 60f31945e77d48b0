package tasks

import (
	"time"

	"golang.org/x/time/rate"
)

// PaceAhead suits work in small pieces, which should not sleep for each.
const PaceAhead = 50 * time.Millisecond

// Pace returns a function that limits work to perSecond units, or not at all if that is 0. The worker
// calls it with the size of each piece, and sleeps in it when it is early by more than ahead. The
// function returns false once stop is closed.
func Pace(stop <-chan struct{}, perSecond int64, ahead time.Duration) func(units int) bool {
	burst := int(min(perSecond/100+1, 1<<30)) // makes up for late timers
	limiter := rate.NewLimiter(rate.Limit(perSecond), burst)
	limiter.AllowN(time.Now(), burst) // the first piece is not free
	return func(units int) bool {
		var early time.Duration
		for now := time.Now(); perSecond > 0 && units > 0; units -= burst {
			early = limiter.ReserveN(now, min(units, burst)).DelayFrom(now)
		}
		return !Closed(stop) && (early <= ahead || SleepUnless(stop, early))
	}
}
