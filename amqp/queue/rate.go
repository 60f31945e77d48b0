package queue

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Rate is a number of deliveries in a period. The zero value is no limit.
type Rate struct {
	Count   int32
	Seconds int32
}

// MaxRateCount is the greatest Rate.Count.
const MaxRateCount = 1_000_000_000

var rateUnits = map[string]int32{"s": 1, "m": 60, "h": 3600}

// ParseRate reads a rate such as "100/s", "30/m" or "5/h". It returns the zero Rate for other text.
func ParseRate(text string) Rate {
	number, unit, _ := strings.Cut(text, "/")
	count, err := strconv.ParseUint(number, 10, 32)
	if err != nil || count == 0 || count > MaxRateCount || rateUnits[unit] == 0 {
		return Rate{}
	}
	return Rate{Count: int32(count), Seconds: rateUnits[unit]}
}

// Limits reports whether r is a limit.
func (r Rate) Limits() bool { return r.Count > 0 }

// perSecond returns the deliveries that r allows in a second. r must be a limit.
func (r Rate) perSecond() float64 { return float64(r.Count) / float64(r.Seconds) }

// Below reports whether r allows fewer deliveries than other.
func (r Rate) Below(other Rate) bool {
	return r.Limits() && (!other.Limits() || r.perSecond() < other.perSecond())
}

// burst returns how many deliveries a period may have beyond its share of r.
func (r Rate) burst() float64 { return 1 + r.perSecond()*rateSlack.Seconds() }

const (
	// rateSlack is how late the runner may wake without falling short of the rate.
	rateSlack = 100 * time.Millisecond
	// rateTick is the least time for which the runner sleeps, so that a high rate delivers in batches.
	rateTick = 5 * time.Millisecond
)

// throttle enforces Settings.DeliveryRate with a token bucket. Each message that the queue hands to
// a consumer or to Get takes a token. A queue without a rate has a nil throttle, on which the
// methods that others call cost one comparison. The runner owns it.
//
// The bucket is neither stored nor replicated. An engine that may have a predecessor assumes that
// the predecessor spent all tokens at the last moment, so the two share one burst.
type throttle struct {
	q        *Queue
	rate     Rate
	tokens   float64   // at most rate.burst()
	filled   time.Time // when tokens was computed; zero while another engine may be delivering
	refilled bool      // in this round
	timer    *time.Timer
	due      time.Time // when timer fires; zero if it is stopped
}

// newThrottle returns the throttle with which an engine starts.
func newThrottle(q *Queue, o *Options) *throttle {
	t := (*throttle)(nil).withRate(q, o.Settings.DeliveryRate)
	// Even the first engine of a replicated queue recovers, but it numbers its messages above
	// implicitMark, and raises the mark before it delivers one.
	r := o.Recovered
	recovers := r != nil && (!o.Replicated || r.Mark > implicitMark || len(r.Blocks) > 0)
	if t != nil && (recovers || o.Incoming != nil) {
		t.forfeit()
		if q.may(operate) && o.Settings.Role != Copy { // its predecessor has ended
			t.filled = time.Now()
		}
	}
	return t
}

// withRate returns the throttle for changed settings. A change adds no tokens.
func (t *throttle) withRate(q *Queue, rate Rate) *throttle {
	switch {
	case t == nil && !rate.Limits():
		return nil
	case t == nil:
		return &throttle{q: q, rate: rate, tokens: rate.burst(), filled: time.Now()}
	case !rate.Limits():
		t.stopTimer()
		q.waits.throttled.Store(0)
		return nil
	}
	if !t.filled.IsZero() {
		t.earn()
	}
	t.stopTimer()
	t.rate = rate
	t.refilled = false // New configures outside a round
	t.tokens = min(t.tokens, rate.burst())
	return t
}

// forfeit empties the bucket. It stays empty until this engine has taken over.
func (t *throttle) forfeit() { t.tokens, t.filled = 0, time.Time{} }

// refill is called before the queue delivers. It acts once a round: a token that came after dispatch
// would make endRound believe that no consumer is waiting.
func (t *throttle) refill() {
	if t != nil && !t.refilled {
		t.earn()
	}
}

// earn uses the monotonic clock, so a step of the wall clock neither adds nor withholds tokens.
func (t *throttle) earn() {
	now := time.Now()
	if !t.filled.IsZero() {
		earned := now.Sub(t.filled).Seconds() * t.rate.perSecond()
		t.tokens = min(t.tokens+earned, t.rate.burst())
	}
	t.filled, t.refilled = now, true
}

// allow returns how many of n messages may be delivered now.
func (t *throttle) allow(n int) int {
	if t == nil || t.lifted() {
		return n
	}
	return min(n, int(t.tokens))
}

// spend counts n deliveries, which allow has granted. Those that come back unseen get no refund: the
// bucket has refilled meanwhile, so it would exceed the burst.
func (t *throttle) spend(n int) {
	if t != nil {
		t.tokens -= float64(n)
	}
}

// empty reports whether the bucket lacks a token for the next delivery.
func (t *throttle) empty() bool { return t != nil && t.tokens < 1 }

// lifted reports whether the queue has consumers, and the rate applies to none of them.
func (t *throttle) lifted() bool {
	list := t.q.consumers.list
	return len(list) > 0 && !slices.ContainsFunc(list, func(c *Consumer) bool { return !c.Unthrottled })
}

// exhausted reports whether the next delivery to a consumer must wait.
func (t *throttle) exhausted() bool { return t.empty() && !t.lifted() }

// holdsBack reports whether the rate stands between a ready message and a consumer with room.
func (t *throttle) holdsBack() bool {
	return t.exhausted() && t.q.backlog.readyN > 0 && !t.q.consumers.ready.empty()
}

// causesBacklog reports whether the rate, and not the consumers, has lately made messages wait.
func (t *throttle) causesBacklog() bool {
	return t != nil && (t.exhausted() || t.q.opts.Now()-t.q.waits.throttled.Load() < fullFor)
}

// refusesGet reports whether a Get must find nothing although messages are ready.
func (t *throttle) refusesGet() bool {
	t.refill()
	if t.empty() {
		t.q.waits.throttled.Store(t.q.opts.Now())
	}
	return t.empty()
}

// stillThrottled is the value of waits.throttled while consumers are waiting for a token.
const stillThrottled = math.MaxInt64

// endRound wakes the runner for the next token if a consumer is waiting for it, and updates Waits.
func (t *throttle) endRound() {
	q := t.q
	t.refilled = false
	if q.life.isCopy() { // the primary delivers
		t.forfeit()
	} else if t.filled.IsZero() && q.may(operate) { // it has taken over, but is paused
		t.filled = time.Now()
	}
	if q.may(deliver) && t.holdsBack() {
		set(&q.waits.throttled, stillThrottled)
		t.wakeForToken()
		return
	}
	t.stopTimer()
	if q.waits.throttled.Load() == stillThrottled {
		q.waits.throttled.Store(q.opts.Now())
	}
}

func (t *throttle) wakeForToken() {
	now := time.Now()
	if t.due.After(now) {
		return
	}
	seconds := (1 - t.tokens) / t.rate.perSecond()
	wait := max(time.Duration(seconds*float64(time.Second))+1, rateTick)
	t.due = now.Add(wait)
	if t.timer == nil {
		t.timer = t.q.after(wait, func() {})
	} else {
		t.timer.Reset(wait)
	}
}

func (t *throttle) stopTimer() {
	if !t.due.IsZero() {
		t.timer.Stop()
		t.due = time.Time{}
	}
}
