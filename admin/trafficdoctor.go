package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	slowBacklog      = 100              // ready messages below which no consumer counts as slow
	slowDrain        = 10 * time.Minute // a backlog that lasts longer than this is reported
	unroutableWindow = 10 * time.Minute
	namedExchanges   = 5 // in one finding
)

// slowConsumers finds queues whose consumers do not work off their backlog.
func (d *diagnosis) slowConsumers() {
	for q, st := range d.backlogs {
		if st.Consumers == 0 || st.Ready < slowBacklog {
			continue
		}
		if why := slowness(d.api.meter.trendOf(q.ID, st.Consumers), float64(st.Ready)); why != "" {
			d.found("slow_consumers", warning, &adminv1.Finding{Vhost: text(q.VHost), Object: text(q.Name),
				Finding:  fmt.Sprintf("the consumers of queue '%s' do not keep up", text(q.Name)),
				Evidence: fmt.Sprintf("%s; %d ready, %d unacknowledged, %d consumers", why, st.Ready, st.Unacked, st.Consumers),
				Remedy:   "add consumers, raise their prefetch, or find out what holds them up (brokerctl consumers list)"})
		}
	}
}

// slowness says how consumers fall short, "" if they do not.
func slowness(t *adminv1.QueueTrend, ready float64) string {
	switch taken, gain := t.GetConsumed()+t.GetRejected(), t.GetGrowth(); {
	case t.GetBacklog() == 0: // a burst, or too early to tell
	case taken == 0:
		return "they acknowledge nothing"
	case ready < taken*sampleEvery.Seconds(): // a few seconds of work
	case gain >= 0.05:
		return fmt.Sprintf("they take %.1f messages/s, and the backlog grows by %.1f/s", taken, gain)
	case ready > -gain*slowDrain.Seconds():
		return fmt.Sprintf("they take %.1f messages/s, so the backlog lasts more than %.0f minutes", taken, slowDrain.Minutes())
	}
	return ""
}

// unroutable finds vhosts in which clients of this node have lately published messages to no queue.
func (d *diagnosis) unroutable() {
	for vhost, t := range d.api.census().traffic {
		then := countsAt(d.api.meter.vhostHistory(vhost), time.Now().Add(-unroutableWindow))
		dropped := t.Counts.Dropped - min(t.Counts.Dropped, then.GetDropped())
		returned := t.Counts.Returned - min(t.Counts.Returned, then.GetReturned())
		if dropped+returned == 0 {
			continue
		}
		severity := warning
		if dropped == 0 { // the publishers were told
			severity = info
		}
		d.found("unroutable_messages", severity, &adminv1.Finding{Vhost: text(vhost),
			Finding: "messages are published that reach no queue",
			Evidence: fmt.Sprintf("%d dropped and %d returned to their publishers in the last %.0f minutes%s",
				dropped, returned, unroutableWindow.Minutes(), d.leakingExchanges(vhost)),
			Remedy: "correct the routing key or the bindings (brokerctl route explain), or give the exchange an alternate exchange"})
	}
}

// countsAt returns what was counted until a time, nil if the history begins later.
func countsAt(history []*adminv1.Sample, at time.Time) (counts *adminv1.MessageCounts) {
	for _, s := range history {
		if s.GetTime().AsTime().Before(at) {
			counts = s.GetMessages()
		}
	}
	return counts
}

// leakingExchanges names the exchanges of a vhost that have routed fewer messages than they got.
func (d *diagnosis) leakingExchanges(vhost string) string {
	var names []string
	for t := range d.api.Broker.ExchangeTraffic() {
		if t.VHost == vhost && t.Out < t.In {
			names = append(names, fmt.Sprintf("'%s' %d of %d", cmp.Or(text(t.Name), "amq.default"), t.Out, t.In))
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return "; routed since the start: " + strings.Join(names[:min(len(names), namedExchanges)], ", ")
}

// loops names, for each queue, a message that consumers have requeued more often than the default
// delivery limit allows.
func (d *diagnosis) loops() {
	for q, m := range d.api.Broker.LoopingMessages(policy.DefaultDeliveryLimit) {
		name := fmt.Sprintf("the message at offset %d", m.Offset)
		if p, err := wire.ParseProperties(m.Record.Properties); err == nil {
			name += fmt.Sprintf(" with routing key %q", m.Record.RoutingKey)
			if p.MessageID != "" {
				name += fmt.Sprintf(" and message_id %q", p.MessageID)
			}
		}
		d.found("looping_messages", warning, &adminv1.Finding{
			Vhost: text(q.VHost), Object: text(q.Name),
			Finding:  fmt.Sprintf("a message of queue '%s' loops: consumers requeue it again and again", text(q.Name)),
			Evidence: fmt.Sprintf("%s was requeued %d times", name, m.Failures),
			Remedy:   "reject it without requeue, or set delivery-limit and dead-letter-exchange by a policy (brokerctl policies set)",
		})
	}
}
