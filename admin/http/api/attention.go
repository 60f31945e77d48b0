package api

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// mostAttention is how many running queues that need attention are listed.
const mostAttention = 10

// Diagnoses of a queue. A healthy queue has the empty one.
const (
	whyDown      = "down"             // it has no leader that answers
	whyUnused    = "no_consumers"     // nobody consumes
	whyRejected  = "rejected"         // consumers reject more than they acknowledge
	whyRequeued  = "requeued"         // consumers requeue messages and acknowledge none
	whyUnsettled = "not_acknowledged" // consumers hold messages and acknowledge none
	whyIdle      = "idle_consumers"   // messages wait, and consumers take none
	whySlow      = "too_slow"         // more comes than consumers manage
	whyFull      = "full"             // messages expire or are dropped before consumers get them
)

// trendOf returns the trend of a queue. If an older release leads it, the rates stand in.
func trendOf(q *adminv1.Queue) *adminv1.QueueTrend {
	if t := q.GetTrend(); t != nil || q.GetRates() == nil && q.GetConsumers() == 0 {
		return t
	}
	in, out := q.GetRates().GetPublished(), admin.Consumed(q.GetRates())
	return &adminv1.QueueTrend{Incoming: in, Consumed: out, Growth: in - out, Backlog: q.GetMessagesReady()}
}

// whyFilled diagnoses a queue. It blames consumers only for a backlog that has lasted through the
// trend's window, because a healthy queue has some messages in flight at any moment.
func whyFilled(q *adminv1.Queue) string {
	t := trendOf(q)
	stands := t.GetConsumed()+t.GetRejected() == 0
	grows := t.GetGrowth() > t.GetIncoming()/50
	saturated := q.GetMessagesReady() > 0 && t.GetConsumerCapacity() < 0.5
	// Consumers without a prefetch limit always have room. Their backlog is unacknowledged.
	hoarding := q.GetMessagesReady() == 0 && t.GetGrowth() > max(t.GetIncoming()/10, 0.5)
	switch {
	case !hasStats(q):
		return whyDown
	case q.GetStream() != nil: // its messages are no backlog
		return ""
	case q.GetConsumers() == 0 && (stands || q.GetRates().GetGot()+q.GetRates().GetGetEmpty() == 0):
		return whyUnused
	case t.GetRejected() > t.GetConsumed():
		return whyRejected
	case t.GetDiscarded() > 0 && !(stands && saturated):
		return whyFull
	case t.GetBacklog() == 0:
		return ""
	case stands && t.GetRedelivered() > 0:
		return whyRequeued
	case !saturated && !hoarding:
		return ""
	case stands && q.GetMessagesUnacknowledged() > 0:
		return whyUnsettled
	case stands:
		return whyIdle
	case grows:
		return whySlow
	}
	return ""
}

// listAttention lists the queues that are down, and those with another diagnosis. Of the latter,
// those that grow fastest come first, then those that lose most messages, then the longest.
func listAttention(c *call) (any, error) {
	var all []*adminv1.Queue
	down, downCount := []*object{}, 0
	queues := adminv1.NewQueueServiceClient(c.admin)
	for vhost := range c.scopes() {
		request := &adminv1.ListQueuesRequest{Vhost: vhost, WithMessages: true, OrFailing: true}
		for r, err := range paging.Pages(c.ctx(), queues.ListQueues, request) {
			if err != nil {
				return nil, err
			}
			for _, q := range r.GetQueues() {
				switch why := whyFilled(q); {
				case why == whyDown:
					if downCount++; downCount <= mostShown {
						down = append(down, obj("vhost", q.GetVhost(), "name", q.GetName(), "type", q.GetType(), "node", orNull(q.GetLeader())))
					}
				case why != "" && (why != whyUnused || q.GetMessagesReady() > 0):
					q.Trend = trendOf(q)
					all = append(all, q)
				}
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *adminv1.Queue) int {
		s, t := a.GetTrend(), b.GetTrend()
		return cmp.Or(cmp.Compare(max(t.GetGrowth(), 0), max(s.GetGrowth(), 0)), cmp.Compare(givenUp(t), givenUp(s)),
			cmp.Compare(b.GetMessagesReady(), a.GetMessagesReady()))
	})
	items := make([]*object, min(len(all), mostAttention))
	for i := range items {
		items[i] = showAttention(all[i])
	}
	return obj("total_count", len(all), "items", items, "down_count", downCount, "down", down), nil
}

// givenUp is the rate at which a queue dead-letters or drops messages.
func givenUp(t *adminv1.QueueTrend) float64 { return t.GetRejected() + t.GetDiscarded() }

func showAttention(q *adminv1.Queue) *object {
	if !hasStats(q) {
		return obj("vhost", q.GetVhost(), "name", q.GetName(), "why", whyDown)
	}
	t := trendOf(q)
	return obj("vhost", q.GetVhost(), "name", q.GetName(), "why", whyFilled(q), "growth", t.GetGrowth(), "in", t.GetIncoming(),
		"out", t.GetConsumed(), "rejected", t.GetRejected(), "discarded", t.GetDiscarded(), "redelivered", t.GetRedelivered(),
		"backlog", t.GetBacklog(), "consumers", q.GetConsumers(), "messages_ready", q.GetMessagesReady(),
		"messages_unacknowledged", q.GetMessagesUnacknowledged())
}
