package routing

import (
	"bytes"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/meta"
)

// irregularTopic returns the MQTT topic of m if its routing key is not its level key (see
// convert.AppendLevelKey), and otherwise nil.
func irregularTopic(m *exchange.Message) []byte {
	topic := convert.PublishedTopic(m.Key, m.Envelope)
	if len(topic) <= len(m.Key) && bytes.IndexByte(topic, '.') < 0 && bytes.IndexByte(topic, '*') < 0 {
		return nil
	}
	return topic
}

// servesMQTT reports whether d is the queue of a session or of a shared subscription.
func servesMQTT(d exchange.Destination) bool {
	q, ok := d.(*Queue)
	return ok && (q.Def.Role() == meta.RoleSession || q.Def.Role() == meta.RoleShared)
}

// matchTopic is Table.Match for a message with an irregular topic. The queues of MQTT go by its
// levels, so that "a/+" matches "a/v1.2". All others go by RabbitMQ's key, at its full length. With
// TopicRules.ByKey, those of MQTT go by both.
func (r *router) matchTopic(v *VHost, x *Exchange) {
	key := r.message.Key
	r.key = v.topics.AppendKey(r.key[:0], r.topic)
	r.message.Key = r.key
	if r.matches = x.table.Match(r.matches, &r.message); !v.topics.ByKey {
		r.matches = slices.DeleteFunc(r.matches, servesMQTT)
	} else if x.dotted != nil {
		r.matches = x.dotted.Match(r.matches, &r.message)
	}

	n := len(r.matches)
	r.message.Key = convert.AppendLevelKey(r.key[:0], r.topic)
	all := x.table.Match(r.matches, &r.message)
	n += len(slices.DeleteFunc(all[n:], func(d exchange.Destination) bool { return !servesMQTT(d) }))
	r.matches, r.message.Key = all[:n], key
}

// secondKey returns the further key that a binding from x to d has, or "". The queues of MQTT are
// bound by level keys, which no routing key matches where the filter has a dot. So they also get
// what matches RabbitMQ's key for that filter.
func (x *Exchange) secondKey(key string, d exchange.Destination) string {
	if x.typ.Name != exchange.Topic || !strings.ContainsAny(key, "/+") || !servesMQTT(d) ||
		strings.HasPrefix(key, meta.SharedPrefix) { // that only records a membership
		return ""
	}
	return x.topics.KeyOfBinding(key)
}

// SecondKey returns the further key by which a binding to a queue of MQTT matches, or "".
// v may be nil.
func (v *VHost) SecondKey(b *meta.Binding) string {
	if v == nil || v.Exchange(b.Source) == nil {
		return ""
	}
	return v.Exchange(b.Source).secondKey(b.RoutingKey, v.destination(*b))
}

// bind adds b to the tables of x, which must be fresh.
func (x *Exchange) bind(b exchange.Binding) {
	x.table = x.table.With(b)
	if b.Key = x.secondKey(b.Key, b.To); b.Key != "" {
		if x.dotted == nil {
			x.dotted = x.typ.New(nil)
		}
		x.dotted = x.dotted.With(b)
	}
}

// unbind reverses bind.
func (x *Exchange) unbind(b exchange.Binding) {
	x.table = x.table.Without(b)
	if b.Key = x.secondKey(b.Key, b.To); b.Key != "" {
		if x.dotted = x.dotted.Without(b); x.dotted.Len() == 0 {
			x.dotted = nil
		}
	}
}
