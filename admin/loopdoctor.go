package admin

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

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
