package frontend

import "time"

const (
	// ackWindow is the length of the two periods over which a consumer's time to ack is averaged.
	ackWindow = 30 * time.Second
	// sameRun is how far apart deliveries may be that are tracked together, under their mean time.
	sameRun = time.Second
)

// ackTimes measures how long a consumer holds its deliveries. Instants are ages of the connection.
// A period ends only with a later event, so a slow or idle consumer keeps its last figure.
// Deliveries.mu guards it.
type ackTimes struct {
	last            time.Duration // when it last settled a delivery
	began           time.Duration // of current
	current, before ackPeriod
}

type ackPeriod struct {
	held             float64 // nanoseconds, of all settled deliveries
	settled, expired uint64  // a delivery that is settled after its lease counts for both
}

// age returns the age of the connection. It reads only the monotonic clock.
func (d *Deliveries) age() time.Duration { return time.Since(d.c.born) }

func (t *ackTimes) period(now time.Duration) *ackPeriod {
	if passed := now - t.began; passed >= 2*ackWindow {
		*t = ackTimes{last: t.last, began: now}
	} else if passed >= ackWindow {
		*t = ackTimes{last: t.last, began: now, before: t.current}
	}
	return &t.current
}

// timeSettled counts n deliveries of e as settled now.
func (e *delivery) timeSettled(n uint64, now time.Duration) {
	if e.consumer != nil {
		p := e.consumer.times.period(now)
		p.held += float64(now-e.sent) * float64(n)
		p.settled += n
		e.consumer.times.last = now
	}
}

// describe sets AckTime, SettledAgo and LosesLeases. It needs the other fields of s.
func (t *ackTimes) describe(s *ConsumerStatus, now time.Duration) {
	settled, expired := t.current.settled+t.before.settled, t.current.expired+t.before.expired
	if s.SettledAgo = now - t.last; settled > 0 {
		s.AckTime = new(time.Duration((t.current.held + t.before.held) / float64(settled)))
	}
	s.LosesLeases = s.Prefetch > 0 && s.Expired >= s.Prefetch || 2*expired > settled && now-t.began < 2*ackWindow
}

// longestHeld returns the age of each consumer's oldest unsettled delivery. mu is held.
func (d *Deliveries) longestHeld(now time.Duration) map[*Consumer]time.Duration {
	held := make(map[*Consumer]time.Duration)
	d.unacked.oldest(func(e *delivery, _ uint64) bool {
		held[e.consumer] = max(held[e.consumer], now-e.sent)
		return true
	})
	return held
}
