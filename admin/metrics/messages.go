package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
)

// messageCounter is a counter that RabbitMQ has several times: as a global counter, and as the sum
// over its channels and over its exchanges or queues.
type messageCounter[T any] struct {
	global, summed string // parts of the names; summed may be empty
	help           string
	value          func(*T) uint64
}

// sums returns the counter under its names for kinds of objects.
func (c messageCounter[T]) sums(value func(*Snapshot) float64, kinds ...string) (list []family) {
	if c.summed == "" {
		return nil
	}
	for _, kind := range kinds {
		list = append(list, family{"", "rabbitmq_" + kind + "_" + c.summed + "_total", nil, counter, c.help, value})
	}
	return list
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

func publishFamilies() []family {
	routed := func(s *Snapshot) float64 { return float64(s.Server.Routed) }
	list := []family{
		{"brokerd_messages_refused_total", "", nil, counter, "Messages answered with basic.nack.",
			func(s *Snapshot) float64 { return float64(s.Server.Refused) }},
		{"", "rabbitmq_queue_messages_published_total", nil, counter, "Messages that queues were given.", routed},
		{"", "rabbitmq_queue_exchange_messages_published_total", nil, counter, "Messages that queues were given.", routed},
	}
	for _, c := range publishCounters {
		name, value := "messages_"+c.global+"_total", func(s *Snapshot) float64 { return float64(c.value(&s.Server)) }
		list = append(list, family{"brokerd_" + name, "rabbitmq_global_" + name, protocol, counter, c.help, value})
		list = append(list, c.sums(value, "channel", "exchange")...)
	}
	return list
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

func deliveryFamilies() (list []family) {
	for _, c := range deliveryCounters {
		all := func(s *Snapshot) float64 { return float64(c.value(&s.Server.DeliveryStats)) }
		quorum := func(s *Snapshot) float64 { return float64(c.value(&s.Server.Quorum)) }
		list = append(list, byQueueType(c.global, c.help, all, quorum)...)
		list = append(list, c.sums(all, "channel", "queue")...)
	}
	return list
}

func deadLetterFamilies() (list []family) {
	for _, r := range []deadletter.Reason{deadletter.MaxLen, deadletter.Expired, deadletter.Rejected, deadletter.DeliveryLimit} {
		name, help := "messages_dead_lettered_"+r.String()+"_total", "Messages given to a dead-letter exchange for the reason "+r.String()+"."
		share := func(kind, strategy string, count func(*cluster.Stats) uint64) family {
			return family{"", "rabbitmq_global_" + name, prometheus.Labels{"queue_type": kind, "dead_letter_strategy": strategy}, counter, help,
				func(s *Snapshot) float64 { return float64(count(&s.Broker)) }}
		}
		list = append(list,
			family{"brokerd_" + name, "", nil, counter, help, func(s *Snapshot) float64 { return float64(s.Broker.DeadLettered[r]) }},
			share(classicQueue, "at_most_once", func(f *cluster.Stats) uint64 { return f.DeadLettered[r] - f.QuorumDeadLettered[r] }),
			share(quorumQueue, "at_most_once", func(f *cluster.Stats) uint64 { return f.QuorumDeadLettered[r] - f.AtLeastOnce[r] }),
			share(quorumQueue, "at_least_once", func(f *cluster.Stats) uint64 { return f.AtLeastOnce[r] }))
	}
	return list
}

// byQueueType returns a counter of messages under its own name, and for each type of queue under
// RabbitMQ's.
func byQueueType(name, help string, all, quorum func(*Snapshot) float64) []family {
	name = "messages_" + name + "_total"
	classic := func(s *Snapshot) float64 { return all(s) - quorum(s) }
	return []family{
		{"brokerd_" + name, "", nil, counter, help, all},
		{"", "rabbitmq_global_" + name, prometheus.Labels{"protocol": eachProtocol, "queue_type": classicQueue}, counter, help, classic},
		{"", "rabbitmq_global_" + name, prometheus.Labels{"protocol": eachProtocol, "queue_type": quorumQueue}, counter, help, quorum},
	}
}
