package doctor

import (
	"cmp"
	"time"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Diagnoses of a queue. A healthy queue has the empty one.
const (
	WhyDown      = "down"             // it has no leader that answers
	whyUnused    = "no_consumers"     // nobody consumes
	whyRejected  = "rejected"         // consumers reject more than they acknowledge
	whyRequeued  = "requeued"         // consumers requeue messages and acknowledge none
	whyUnsettled = "not_acknowledged" // consumers hold messages and acknowledge none
	whyIdle      = "idle_consumers"   // messages wait, and consumers take none
	whySlow      = "too_slow"         // more comes than consumers manage
	whyFull      = "full"             // messages expire or are dropped before consumers get them

	whyRetryLoop   = "retry_loop"        // a message keeps failing, and returns through a retry queue
	whyPaused      = "paused"            // by an operator
	whyRate        = "rate_limited"      // by max-delivery-rate
	whyLeases      = "leases_expire"     // consumers take longer than their leases
	whyStuckGroup  = "stuck_group"       // messages wait behind one of their group that does not leave
	whyBusyGroup   = "busy_group"        // one consumer cannot take all messages of a group
	whyBlocking    = "blocks_publishers" // it is full, under block-publish
	whyRefusing    = "refuses_messages"  // it is full, under reject-publish
	whyDeadLetters = "dead_letters_wait" // their targets do not take them

	// These have no consumer by design.
	whyOffline = "offline_session" // of an MQTT client
	whyDelays  = "retry_queue"     // see queue.Waits
	WhyStandby = "standby"         // its cluster does not serve
)

// TrendOf returns the trend of a queue. If an older release leads it, the rates stand in.
func TrendOf(q *adminv1.Queue) *adminv1.QueueTrend {
	if t := q.GetTrend(); t != nil || q.GetRates() == nil && q.GetConsumers() == 0 {
		return t
	}
	in, out := q.GetRates().GetPublished(), rates.Consumed(q.GetRates())
	return &adminv1.QueueTrend{Incoming: in, Consumed: out, Growth: in - out, Backlog: q.GetMessagesReady()}
}

// NeedsAttention reports whether a running queue with this diagnosis is in trouble.
func NeedsAttention(q *adminv1.Queue, why string) bool {
	_, bad := verdicts[why]
	return (bad && (why != whyUnused || q.GetMessagesReady() > 0)) || why == whyLeases || why == whyRetryLoop
}

// Why diagnoses a queue. losesLeases says that one of its consumers does, on whichever node.
func Why(q *adminv1.Queue, losesLeases bool) string {
	why := whyOfFlow(q, losesLeases)
	if q.GetWaits().GetRetryLoop() && (why == whyRejected || (why != WhyDown && !NeedsAttention(q, why))) {
		return whyRetryLoop
	}
	return why
}

// whyOfFlow is Why by the queue's figures alone, without regard to single messages.
func whyOfFlow(q *adminv1.Queue, losesLeases bool) string {
	t, w := TrendOf(q), q.GetWaits()
	stands, busy := taken(t) == 0, saturated(t, q.GetMessagesReady())
	short := shortfall(t, q.GetMessagesReady(), q.GetMessagesUnacknowledged())
	limited := w.GetRateLimited() && q.GetMessagesReady() > 0
	switch {
	case q == nil || q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN:
		return WhyDown
	case q.GetPaused():
		return whyPaused
	case q.GetType() == meta.TypeStream: // its messages are no backlog
		return ""
	case t.GetDeadLettersStuck() && q.GetMessagesDlx() > 0:
		return whyDeadLetters
	case q.GetConsumers() == 0 && limited: // clients poll
		return whyRate
	case q.GetConsumers() == 0 && (stands || q.GetRates().GetGot()+q.GetRates().GetGetEmpty() == 0):
		return unconsumed(q)
	case losesLeases:
		return whyLeases
	case t.GetRejected() > t.GetConsumed():
		return whyRejected
	case limited && !busy && short != whyRequeued && groupTrouble(q, t) != whyStuckGroup:
		return whyRate
	case stands && busy: // a full queue is then only the result
		return short
	case !busy && groupTrouble(q, t) != "":
		return groupTrouble(q, t)
	case t.GetBacklog() > 0 && overflow(w) != "":
		return overflow(w)
	case t.GetDiscarded() > 0:
		return whyFull
	}
	return short
}

// unconsumed diagnoses a queue without consumers.
func unconsumed(q *adminv1.Queue) string {
	switch w := q.GetWaits(); {
	case (&meta.Queue{Name: q.GetName(), Type: q.GetType()}).Role() == meta.RoleSession:
		return cmp.Or(overflow(w), whyOffline)
	case w.GetDelays():
		return cmp.Or(overflow(w), whyDelays)
	}
	return whyUnused
}

// Overflow says how a queue has lately turned publishers away, or returns "". Why may name the
// cause instead, such as a missing consumer.
func Overflow(q *adminv1.Queue) string { return overflow(q.GetWaits()) }

func overflow(w *adminv1.QueueWaits) string {
	switch {
	case w.GetBlocking():
		return whyBlocking
	case w.GetRefusing():
		return whyRefusing
	}
	return ""
}

// A group is stuck if the oldest message stays for stuckGrowing while stuckBehind messages and more
// pile up, or for stuckStill in any case.
const (
	stuckGrowing = 15 * time.Second
	stuckBehind  = 10
	stuckStill   = 5 * time.Minute
)

// groupTrouble explains messages that wait for their groups although consumers have room.
func groupTrouble(q *adminv1.Queue, t *adminv1.QueueTrend) string {
	w := q.GetWaits()
	standing, held := time.Duration(w.GetStandingMs())*time.Millisecond, w.GetHeldBack()
	pressed := t.GetGrowth() > 0 || t.GetDiscarded() > 0 || overflow(w) != ""
	switch {
	case held > 0 && standing >= stuckStill, held >= stuckBehind && standing >= stuckGrowing && pressed:
		return whyStuckGroup
	case held >= slowBacklog && standing < rates.Interval && t.GetBacklog() > 0 && t.GetGrowth() > t.GetIncoming()/50:
		if q.GetMessagesUnacknowledged() > q.GetConsumers() { // further consumers could take groups over
			return whySlow
		}
		return whyBusyGroup
	}
	return ""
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
