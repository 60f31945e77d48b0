package api

import (
	"cmp"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// mostAttention is how many running queues that need attention are listed.
const mostAttention = 10

// listAttention lists the queues that are down, and those with another diagnosis. Of the latter,
// those that grow fastest come first, then those that lose most messages, then the longest.
func listAttention(c *call) (any, error) {
	var all []*adminv1.Queue
	down, downCount := []*object{}, 0
	queues := adminv1.NewQueueServiceClient(c.admin)
	whys := make(map[*adminv1.Queue]string)
	for vhost := range c.scopes() {
		diagnose := c.diagnoser(vhost, "")
		request := &adminv1.ListQueuesRequest{Vhost: vhost, WithMessages: true, OrFailing: true}
		for r, err := range paging.Pages(c.ctx(), queues.ListQueues, request) {
			if err != nil {
				return nil, err
			}
			for _, q := range r.GetQueues() {
				switch why := diagnose(q); {
				case why == doctor.WhyDown:
					if downCount++; downCount <= mostShown {
						down = append(down, obj("vhost", q.GetVhost(), "name", q.GetName(), "type", q.GetType(), "node", orNull(q.GetLeader())))
					}
				case doctor.NeedsAttention(q, why):
					q.Trend, whys[q] = doctor.TrendOf(q), why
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
		items[i] = showAttention(all[i], whys[all[i]])
	}
	return obj("total_count", len(all), "items", items, "down_count", downCount, "down", down), nil
}

// diagnoser returns doctor.Why for the queues of a scope. Only the nodes of consumers know of
// expired leases. It asks them at most once, and only for a queue that shows signs of that.
func (c *call) diagnoser(vhost, queue string) func(*adminv1.Queue) string {
	losing := sync.OnceValue(func() map[[2]string]bool {
		queues := make(map[[2]string]bool)
		list, _ := c.findConsumers(&adminv1.ListConsumersRequest{Vhost: vhost, Queue: queue, LosingLeases: true}) // else the leader's view stands
		for _, k := range list {
			if k.GetLosesLeases() {
				queues[[2]string{k.GetVhost(), k.GetQueue()}] = true
			}
		}
		return queues
	})
	return func(q *adminv1.Queue) string {
		if !c.state().Serves() && doctor.Why(q, false) != doctor.WhyDown {
			return doctor.WhyStandby
		}
		suspect := q.GetConsumers() > 0 && (q.GetTrend().GetRedelivered() > 0 || doctor.Why(q, false) != "")
		return doctor.Why(q, suspect && losing()[[2]string{q.GetVhost(), q.GetName()}])
	}
}

// givenUp is the rate at which a queue dead-letters or drops messages.
func givenUp(t *adminv1.QueueTrend) float64 { return t.GetRejected() + t.GetDiscarded() }

func showAttention(q *adminv1.Queue, why string) *object {
	if !hasStats(q) {
		return obj("vhost", q.GetVhost(), "name", q.GetName(), "why", doctor.WhyDown)
	}
	t := doctor.TrendOf(q)
	return obj("vhost", q.GetVhost(), "name", q.GetName(), "why", why, "growth", t.GetGrowth(), "in", t.GetIncoming(),
		"out", t.GetConsumed(), "rejected", t.GetRejected(), "discarded", t.GetDiscarded(), "redelivered", t.GetRedelivered(),
		"backlog", t.GetBacklog(), "consumers", q.GetConsumers(), "messages_ready", q.GetMessagesReady(),
		"messages_unacknowledged", q.GetMessagesUnacknowledged(), "held_back", q.GetWaits().GetHeldBack(), "messages_dlx", q.GetMessagesDlx())
}
