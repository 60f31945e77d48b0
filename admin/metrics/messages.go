package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/frontend"
)

// sums returns each counter under its own name, and as RabbitMQ's sum over each kind of object.
func sums(counters []msgstat.Counter, n msgstat.Counts, kinds ...string) (list []family) {
	for _, c := range counters {
		list = append(list, family{"brokerd_messages_" + c.Global + "_total", "", nil, counter, c.Help, float64(n.Of(c))})
		for _, kind := range kinds {
			if c.Object != "" {
				list = append(list, family{"", "rabbitmq_" + kind + "_" + c.Object + "_total", nil, counter, c.Help, float64(n.Of(c))})
			}
		}
	}
	return list
}

// labelled returns one series of RabbitMQ's global counter.
func labelled(c msgstat.Counter, labels prometheus.Labels, n uint64) family {
	return family{"", "rabbitmq_global_messages_" + c.Global + "_total", labels, counter, c.Help, float64(n)}
}

// counterSeries returns the counters that each object of a kind has.
func counterSeries[T any](family, kind string, counters []msgstat.Counter, counts func(*T) msgstat.Counts) (list []series[T]) {
	for _, c := range counters {
		if c.Object != "" {
			list = append(list, series[T]{family, kind + "_" + c.Object + "_total", c.Help, func(t *T) float64 { return float64(counts(t).Of(c)) }})
		}
	}
	return list
}

// messageFamilies count the publishes and deliveries of all protocols.
func messageFamilies(s *frontend.Stats) []family {
	list := []family{
		{"brokerd_messages_refused_total", "", nil, counter, "Messages answered with basic.nack.", float64(s.Messages[msgstat.Refused])},
		{"", "rabbitmq_queue_messages_published_total", nil, counter, "Messages that queues were given.", float64(s.Messages[msgstat.Routed])},
		{"", "rabbitmq_queue_exchange_messages_published_total", nil, counter, "Messages that queues were given.", float64(s.Messages[msgstat.Routed])},
	}
	return slices.Concat(list, sums(msgstat.Publishes, s.Messages, "channel", "exchange"), sums(msgstat.Deliveries, s.Messages, "channel", "queue"))
}

// protocolFamilies are RabbitMQ's global counters for one client protocol.
func protocolFamilies(protocol string, s *frontend.Stats) []family {
	labels := prometheus.Labels{"protocol": protocol}
	list := append(loginFamilies(protocol, s.LoginsAccepted, s.LoginsRefused),
		family{"", "rabbitmq_global_publishers", labels, gauge, "Open channels that have published.", float64(s.Publishers)})
	for _, c := range msgstat.Publishes {
		list = append(list, labelled(c, labels, s.Messages.Of(c)))
	}
	for _, c := range msgstat.Deliveries {
		all, quorum, stream := s.Messages.Of(c), s.Quorum.Of(c), s.Stream.Of(c)
		list = append(list,
			labelled(c, prometheus.Labels{"protocol": protocol, "queue_type": classicQueue}, all-quorum-stream),
			labelled(c, prometheus.Labels{"protocol": protocol, "queue_type": streamQueue}, stream),
			labelled(c, prometheus.Labels{"protocol": protocol, "queue_type": quorumQueue}, quorum))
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
