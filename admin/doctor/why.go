package doctor

import (
	"time"

	"github.com/brokerd/brokerd/admin/rates"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Diagnoses of a queue. A healthy queue has the empty one.
const (
	WhyDown      = "down"             // it has no leader that answers
	WhyUnused    = "no_consumers"     // nobody consumes
	whyRejected  = "rejected"         // consumers reject more than they acknowledge
	whyRequeued  = "requeued"         // consumers requeue messages and acknowledge none
	whyUnsettled = "not_acknowledged" // consumers hold messages and acknowledge none
	whyIdle      = "idle_consumers"   // messages wait, and consumers take none
	whySlow      = "too_slow"         // more comes than consumers manage
	whyFull      = "full"             // messages expire or are dropped before consumers get them
)

// TrendOf returns the trend of a queue. If an older release leads it, the rates stand in.
func TrendOf(q *adminv1.Queue) *adminv1.QueueTrend {
	if t := q.GetTrend(); t != nil || q.GetRates() == nil && q.GetConsumers() == 0 {
		return t
	}
	in, out := q.GetRates().GetPublished(), rates.Consumed(q.GetRates())
	return &adminv1.QueueTrend{Incoming: in, Consumed: out, Growth: in - out, Backlog: q.GetMessagesReady()}
}

// Why diagnoses a queue.
func Why(q *adminv1.Queue) string {
	t := TrendOf(q)
	stands := taken(t) == 0
	switch {
	case q == nil || q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN:
		return WhyDown
	case q.GetStream() != nil: // its messages are no backlog
		return ""
	case q.GetConsumers() == 0 && (stands || q.GetRates().GetGot()+q.GetRates().GetGetEmpty() == 0):
		return WhyUnused
	case t.GetRejected() > t.GetConsumed():
		return whyRejected
	case t.GetDiscarded() > 0 && !(stands && saturated(t, q.GetMessagesReady())):
		return whyFull
	}
	return shortfall(t, q.GetMessagesReady(), q.GetMessagesUnacknowledged())
}

const (
	slowBacklog = 100              // ready messages from which a backlog is long
	slowDrain   = 10 * time.Minute // the time in which consumers should clear a long backlog
)

// shortfall is the rule for slow consumers. It blames them only for a backlog that has lasted through
// the trend's window, because a healthy queue has some messages in flight at any moment.
func shortfall(t *adminv1.QueueTrend, ready, unacked uint64) string {
	stands := taken(t) == 0
	// Consumers without a prefetch limit always have room. Their backlog is unacknowledged.
	hoarding := ready == 0 && t.GetGrowth() > max(t.GetIncoming()/10, 0.5)
	long := ready >= slowBacklog && float64(ready) >= taken(t)*rates.Interval.Seconds()
	switch {
	case t.GetBacklog() == 0: // a burst, or too early to tell
		return ""
	case stands && t.GetRedelivered() > 0:
		return whyRequeued
	case !saturated(t, ready) && !hoarding:
		return ""
	case stands && unacked > 0:
		return whyUnsettled
	case stands:
		return whyIdle
	case t.GetGrowth() > t.GetIncoming()/50, long && float64(ready) > -t.GetGrowth()*slowDrain.Seconds():
		return whySlow
	}
	return ""
}

func taken(t *adminv1.QueueTrend) float64 { return t.GetConsumed() + t.GetRejected() }

// saturated reports whether messages have mostly waited for a consumer with room.
func saturated(t *adminv1.QueueTrend, ready uint64) bool {
	return ready > 0 && t.GetConsumerCapacity() < 0.5
}
