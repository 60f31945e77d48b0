package admin

import (
	"fmt"
	"time"

	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// timeoutsShown is how long doctor reports a consumer timeout.
const timeoutsShown = 24 * time.Hour

// consumerTimeouts finds the queues whose consumers on this node have lost their channels.
func (d *diagnosis) consumerTimeouts() {
	for _, t := range d.api.AMQP.TimedOut() {
		q, ago := d.api.Broker.State().QueueByID(t.QueueID), time.Since(t.Last)
		if q == nil || ago > timeoutsShown {
			continue
		}
		d.found("consumer_timeouts", warning, &adminv1.Finding{Vhost: text(q.VHost), Object: text(q.Name),
			Finding:  fmt.Sprintf("the consumer timeout has closed channels that held messages of queue '%s'", text(q.Name)),
			Evidence: fmt.Sprintf("channels closed: %d, the last %v ago; the timeout was %v", t.Channels, ago.Round(time.Second), t.Timeout),
			Remedy:   "with the policy key ack-lease only the slow message goes back, and workers can ask for more time (docs/leases.md)"})
	}
}

// expiredLeases finds the consumers on this node whose prefetch is used up by expired leases.
func (d *diagnosis) expiredLeases() {
	for _, c := range d.api.AMQP.ConsumerStatuses(func(frontend.Connection) bool { return true }) {
		if c.Prefetch > 0 && c.Expired >= c.Prefetch {
			d.found("expired_leases", warning, &adminv1.Finding{Vhost: text(c.VHost), Object: text(c.Queue),
				Finding:  fmt.Sprintf("consumer '%s' of queue '%s' gets no messages until it settles those whose leases have expired", text(c.Tag), text(c.Queue)),
				Evidence: fmt.Sprintf("expired: %d, prefetch: %d, connection '%s'", c.Expired, c.Prefetch, text(c.Title)),
				Remedy:   "restart the worker if it hangs; otherwise let it extend its leases, or raise ack-lease (docs/leases.md)"})
		}
	}
}
