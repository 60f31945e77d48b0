package admin

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/quota"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// storedShare is the part of max-stored-bytes from which doctor warns.
const storedShare = 0.8

func (a *api) quotaUsage(o quota.Owner) map[string]*adminv1.QuotaUsage {
	usage := make(map[string]*adminv1.QuotaUsage)
	for _, s := range a.Broker.Quotas().Of(o) {
		usage[s.Kind.String()] = &adminv1.QuotaUsage{Used: s.Used, Reached: s.Reached}
	}
	return usage
}

// quotas finds the quotas that hold publishers back, or soon will.
func (d *diagnosis) quotas() {
	for _, s := range d.api.Broker.Quotas().All() {
		f := &adminv1.Finding{Vhost: text(s.Name), Evidence: fmt.Sprintf("%d of %d", s.Used, s.Limit),
			Remedy: "raise the limit if that is not intended (brokerctl limits set, docs/quotas.md)"}
		if s.User {
			f.Vhost, f.Object = "", f.Vhost
		}
		if s.Kind == quota.Stored {
			f.Remedy = "consume or purge its queues, shorten the retention of its streams, or raise the limit (docs/quotas.md)"
		}
		severity, state := warning, "blocked by"
		switch {
		case s.Reached && s.Kind != quota.Stored && s.Limit > 0:
			severity, state = info, "slowed down by"
		case s.Reached:
		case s.Kind == quota.Stored && float64(s.Used) >= storedShare*float64(s.Limit):
			state = "close to"
		default:
			continue
		}
		f.Finding = fmt.Sprintf("the publishers of %s '%s' are %s %s", s.Type(), text(s.Name), state, s.Kind)
		d.found("quotas", severity, f)
	}
}

// heldPublishers finds the full queues that clients of this node wait for, and the clients whose
// acknowledgements wait behind their messages.
func (d *diagnosis) heldPublishers() {
	type name struct{ vhost, queue string }
	waiting := make(map[name]int)
	held, _ := d.api.AMQP.Held()
	for _, c := range held {
		if c.Queue != "" {
			waiting[name{text(c.VHost), text(c.Queue)}]++
		}
		if c.Stuck {
			d.found("held_publishers", warning, &adminv1.Finding{Vhost: text(c.VHost), Object: c.Title(),
				Finding:  fmt.Sprintf("the acknowledgements of connection '%s' wait behind its blocked messages", c.Title()),
				Evidence: text(c.Reason),
				Remedy:   "let it wait for confirms, or consume on another connection (docs/quotas.md)"})
		}
	}
	for q, n := range waiting {
		d.found("held_publishers", info, &adminv1.Finding{Vhost: q.vhost, Object: q.queue,
			Finding:  fmt.Sprintf("queue '%s' is full, or has no leader, and holds back its publishers", q.queue),
			Evidence: fmt.Sprintf("overflow is %s; waiting connections: %d", policy.BlockPublish, n),
			Remedy:   "add consumers, or raise max-length or max-length-bytes (docs/quotas.md)"})
	}
}
