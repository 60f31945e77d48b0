package api

import (
	"slices"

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
	policies := c.policies(def.VHost).ForQueue(def.Name, def.Type)
	switch set, _ := policy.QueueSettings(args, policies); {
	case set.DeliveryLimit >= 0:
		o.add("delivery_limit", set.DeliveryLimit)
	case def.Type == meta.TypeQuorum && c.likeRabbitMQ() && c.query.Get("disable_stats") == "true":
		o.add("delivery_limit", negativeLimit(args, policies))
	case def.Type == meta.TypeQuorum:
		o.add("delivery_limit", "unlimited")
	}
}

// negativeLimit returns the number that has turned a queue's limit off. Of two, RabbitMQ shows the greater.
func negativeLimit(args wire.Table, policies policy.Effective) int64 {
	var given []int64
	if v, ok := args.Get("x-delivery-limit"); ok {
		if n, _ := v.Whole(); n < 0 {
			given = append(given, n)
		}
	}
	if v, ok := policies.Get("delivery-limit"); ok && v.Number < 0 {
		given = append(given, v.Number)
	}
	if len(given) == 0 { // the queue of a session
		return policy.None
	}
	return slices.Max(given)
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
