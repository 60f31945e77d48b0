package api

import (
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// showDeliveryLimit adds the limit in effect, for a classic queue only if it has one. Clients take
// a missing field for no limit, so it comes from the metadata and is there while the queue is down.
func (c *call) showDeliveryLimit(o *object, q *adminv1.Queue) {
	if !o.only.has("delivery_limit") {
		return
	}
	def := c.state().Queue(q.GetVhost(), q.GetName())
	if def == nil {
		return
	}
	args, _ := wire.ParseTable(def.Arguments) // checked at the declaration
	switch set, _ := policy.QueueSettings(args, c.policies(def.VHost).ForQueue(def.Name, def.Type)); {
	case set.DeliveryLimit >= 0:
		o.add("delivery_limit", set.DeliveryLimit)
	case def.Type == meta.TypeQuorum:
		o.add("delivery_limit", "unlimited")
	}
}

// deliveredProperties returns the properties of m as a consumer gets them. It changes m.
func deliveredProperties(m *adminv1.Message) *adminv1.Properties {
	p := m.GetProperties()
	if n := m.GetDeliveryCount(); n > 0 {
		if p.Headers == nil {
			p.Headers = make(map[string]*adminv1.Value)
		}
		p.Headers["x-delivery-count"] = &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: int64(n)}}
	}
	return p
}
