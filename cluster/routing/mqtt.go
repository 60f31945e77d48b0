package routing

import (
	"bytes"
	"slices"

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
// levels, so that "a/+" matches "a/v1.2". All others go by RabbitMQ's key, at its full length.
func (r *router) matchTopic(x *Exchange) {
	key := r.message.Key
	r.key = convert.AppendRoutingKey(r.key[:0], r.topic)
	r.message.Key = r.key
	r.matches = slices.DeleteFunc(x.table.Match(r.matches, &r.message), servesMQTT)

	n := len(r.matches)
	r.message.Key = convert.AppendLevelKey(r.key[:0], r.topic)
	all := x.table.Match(r.matches, &r.message)
	n += len(slices.DeleteFunc(all[n:], func(d exchange.Destination) bool { return !servesMQTT(d) }))
	r.matches, r.message.Key = all[:n], key
}
