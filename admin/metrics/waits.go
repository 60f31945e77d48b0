package metrics

import (
	"cmp"
	"math"
	"slices"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
)

func (q *ledQueue) waits() queue.Waits { return q.source.QueueWaits(q.def.ID) }

var queueWaits = []series[ledQueue]{
	{"queue_metrics", "queue_head_message_timestamp", "The property timestamp of the oldest message, if it has one.",
		func(q *ledQueue) float64 {
			q.contents() // looks for the oldest message
			return cmp.Or(float64(q.waits().HeadTimestamp), absent)
		}},
	{"queue_wait_metrics", "brokerd_queue_oldest_message_age_seconds", "Age of the oldest ready, unacknowledged or delayed message; NaN while unknown.",
		func(q *ledQueue) float64 {
			if age := q.waits().Oldest; age != queue.None {
				return float64(age) / 1000
			}
			return math.NaN()
		}},
	{"queue_wait_metrics", "brokerd_queue_wait_seconds_total", "Time from arrival to first delivery, summed over all messages.",
		func(q *ledQueue) float64 { return float64(q.waits().Total) / 1000 }},
	{"queue_wait_metrics", "brokerd_queue_first_deliveries_total", "Deliveries without redeliveries: the divisor for the mean waiting time.",
		func(q *ledQueue) float64 { return float64(rates.FirstDeliveries(new(q.totals()))) }},
	{"queue_wait_metrics", "brokerd_queue_paused", "Whether an operator has paused deliveries.",
		func(q *ledQueue) float64 { return truth(q.source.QueuePaused(q.def.ID)) }},
	{"queue_wait_metrics", "brokerd_queue_rate_limited", "Whether max-delivery-rate has held a message back in the last 10 seconds.",
		func(q *ledQueue) float64 { return truth(q.waits().RateLimited) }},
	{"queue_wait_metrics", "brokerd_queue_waits_by_design", "1 for a retry queue, and for the session of an MQTT client that is offline.",
		func(q *ledQueue) float64 {
			return truth(q.Consumers == 0 && (q.waits().Delays || q.def.Role() == meta.RoleSession))
		}},
}

var perConsumer = []series[frontend.ConsumerStatus]{
	{"consumer_metrics", "brokerd_consumer_ack_seconds", "Mean time from delivery to settlement in the consumer's last active minute; NaN before the first.",
		func(c *frontend.ConsumerStatus) float64 {
			if c.AckTime == nil {
				return math.NaN()
			}
			return c.AckTime.Seconds()
		}},
	{"consumer_metrics", "brokerd_consumer_oldest_unacked_seconds", "Age of the consumer's oldest unacknowledged delivery.",
		func(c *frontend.ConsumerStatus) float64 { return c.LongestHeld.Seconds() }},
}

// writeConsumers writes the series of consumers that acknowledge, and returns how many it left out.
func (v *view) writeConsumers() (leftOut int) {
	return writeTable(v, perConsumer, func(add func(frontend.ConsumerStatus, ...string)) {
		list := v.node.Objects.ConsumerStatuses(func(c frontend.Connection) bool { return v.wantsVHost(c.VHost) })
		slices.SortFunc(list, func(a, b frontend.ConsumerStatus) int { // a limit keeps the same ones each time
			return cmp.Or(cmp.Compare(a.Connection, b.Connection), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Tag, b.Tag))
		})
		for _, c := range list {
			if !c.NoAck && v.wantsQueue(c.VHost, c.Queue) {
				add(c, "channel", clientLabel(c.Connection, c.Channel), "consumer_tag", c.Tag, "queue", c.Queue, "vhost", c.VHost)
			}
		}
	})
}
