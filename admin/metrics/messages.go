package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/frontend"
)

// messageCounter is a counter that RabbitMQ has several times: as a global counter, and as the sum
// over its channels and over its exchanges or queues.
type messageCounter[T any] struct {
	global, summed string // parts of the names; summed may be empty
	help           string
	value          func(*T) uint64
}

// sums returns the counter of stats under its own name, and as the sum over each kind of object.
func (c messageCounter[T]) sums(stats *T, kinds ...string) []family {
	value := float64(c.value(stats))
	list := []family{{"brokerd_messages_" + c.global + "_total", "", nil, counter, c.help, value}}
	if c.summed != "" {
		for _, kind := range kinds {
			list = append(list, family{"", "rabbitmq_" + kind + "_" + c.summed + "_total", nil, counter, c.help, value})
		}
	}
	return list
}

// labelled returns one series of RabbitMQ's global counter.
func (c messageCounter[T]) labelled(labels prometheus.Labels, n uint64) family {
	return family{"", "rabbitmq_global_messages_" + c.global + "_total", labels, counter, c.help, float64(n)}
}

var publishCounters = []messageCounter[frontend.Stats]{
	{"received", "messages_published", "Messages published by clients.",
		func(s *frontend.Stats) uint64 { return s.Received }},
	{"received_confirm", "", "Messages published by clients on channels in confirm mode.",
		func(s *frontend.Stats) uint64 { return s.ReceivedConfirm }},
	{"routed", "", "Copies of messages that were given to queues.",
		func(s *frontend.Stats) uint64 { return s.Routed }},
	{"unroutable_dropped", "messages_unroutable_dropped", "Messages that no queue took and that were dropped.",
		func(s *frontend.Stats) uint64 { return s.Dropped }},
	{"unroutable_returned", "messages_unroutable_returned", "Messages that no queue took and that were returned.",
		func(s *frontend.Stats) uint64 { return s.Returned }},
	{"confirmed", "messages_confirmed", "Messages confirmed to publishers.",
		func(s *frontend.Stats) uint64 { return s.Confirmed }},
}

var deliveryCounters = []messageCounter[frontend.DeliveryStats]{
	{"delivered", "", "Messages delivered to consumers or by basic.get.",
		func(s *frontend.DeliveryStats) uint64 {
			return s.DeliveredManualAck + s.DeliveredAutoAck + s.GotManualAck + s.GotAutoAck
		}},
	{"delivered_consume_manual_ack", "messages_delivered_ack", "Messages delivered to consumers that acknowledge.",
		func(s *frontend.DeliveryStats) uint64 { return s.DeliveredManualAck }},
	{"delivered_consume_auto_ack", "messages_delivered", "Messages delivered to consumers that do not acknowledge.",
		func(s *frontend.DeliveryStats) uint64 { return s.DeliveredAutoAck }},
	{"delivered_get_manual_ack", "get_ack", "Messages delivered by basic.get, to be acknowledged.",
		func(s *frontend.DeliveryStats) uint64 { return s.GotManualAck }},
	{"delivered_get_auto_ack", "get", "Messages delivered by basic.get without acknowledgement.",
		func(s *frontend.DeliveryStats) uint64 { return s.GotAutoAck }},
	{"get_empty", "get_empty", "Times that basic.get found nothing.",
		func(s *frontend.DeliveryStats) uint64 { return s.GetEmpty }},
	{"redelivered", "messages_redelivered", "Messages delivered again.",
		func(s *frontend.DeliveryStats) uint64 { return s.Redelivered }},
	{"acknowledged", "messages_acked", "Messages acknowledged by consumers.",
		func(s *frontend.DeliveryStats) uint64 { return s.Acknowledged }},
}

// messageFamilies count the publishes and deliveries of all protocols.
func messageFamilies(s *frontend.Stats) []family {
	list := []family{
		{"brokerd_messages_refused_total", "", nil, counter, "Messages answered with basic.nack.", float64(s.Refused)},
		{"", "rabbitmq_queue_messages_published_total", nil, counter, "Messages that queues were given.", float64(s.Routed)},
		{"", "rabbitmq_queue_exchange_messages_published_total", nil, counter, "Messages that queues were given.", float64(s.Routed)},
	}
	for _, c := range publishCounters {
		list = append(list, c.sums(s, "channel", "exchange")...)
	}
	for _, c := range deliveryCounters {
		list = append(list, c.sums(&s.DeliveryStats, "channel", "queue")...)
	}
	return list
}

// protocolFamilies are RabbitMQ's global counters for one client protocol.
func protocolFamilies(protocol string, s *frontend.Stats) []family {
	labels := prometheus.Labels{"protocol": protocol}
	list := append(loginFamilies(protocol, s.LoginsAccepted, s.LoginsRefused),
		family{"", "rabbitmq_global_publishers", labels, gauge, "Open channels that have published.", float64(s.Publishers)})
	for _, c := range publishCounters {
		list = append(list, c.labelled(labels, c.value(s)))
	}
	for _, c := range deliveryCounters {
		all, quorum, stream := c.value(&s.DeliveryStats), c.value(&s.Quorum), c.value(&s.Stream)
		list = append(list,
			c.labelled(prometheus.Labels{"protocol": protocol, "queue_type": classicQueue}, all-quorum-stream),
			c.labelled(prometheus.Labels{"protocol": protocol, "queue_type": streamQueue}, stream),
			c.labelled(prometheus.Labels{"protocol": protocol, "queue_type": quorumQueue}, quorum))
	}
	return list
}

func deadLetterFamilies(s *Snapshot) (list []family) {
	b := &s.Broker
	add := func(name, help, kind, strategy string, n uint64) {
		labels := prometheus.Labels{"queue_type": kind, "dead_letter_strategy": strategy}
		list = append(list, family{"", "rabbitmq_global_" + name, labels, counter, help, float64(n)})
	}
	for _, r := range []deadletter.Reason{deadletter.MaxLen, deadletter.Expired, deadletter.Rejected, deadletter.DeliveryLimit} {
		name, help := "messages_dead_lettered_"+r.String()+"_total", "Messages given to a dead-letter exchange for the reason "+r.String()+"."
		list = append(list, family{"brokerd_" + name, "", nil, counter, help, float64(b.DeadLettered[r])})
		help += " With the strategy disabled, those dropped for lack of one."
		add(name, help, classicQueue, "disabled", b.ClassicDiscards.Dropped[r].Load())
		add(name, help, quorumQueue, "disabled", b.QuorumDiscards.Dropped[r].Load())
		add(name, help, classicQueue, "at_most_once", b.DeadLettered[r]-b.QuorumDeadLettered[r])
		add(name, help, quorumQueue, "at_most_once", b.QuorumDeadLettered[r]-b.AtLeastOnce[r])
		add(name, help, quorumQueue, "at_least_once", b.AtLeastOnce[r])
	}
	add("messages_dead_lettered_confirmed_total", "Dead letters that all their target queues have confirmed.",
		quorumQueue, "at_least_once", b.QuorumDiscards.Confirmed.Load())
	return list
}
