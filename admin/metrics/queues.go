package metrics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// ledQueue is a queue that this node leads.
type ledQueue struct {
	queue.Status
	def    *meta.Queue
	source Objects
	asked  *queue.Contents
}

// contents asks the queue, once in a scrape and only if a series needs it.
func (q *ledQueue) contents() *queue.Contents {
	if q.asked == nil {
		q.asked = new(q.source.QueueContents(q.def.ID))
	}
	return q.asked
}

func (q *ledQueue) totals() msgstat.Counts { return q.source.QueueTotals(q.def.ID) }
func (q *ledQueue) capacity() float64      { return q.source.ConsumerCapacity(q.def.ID, q.Consumers) }
func (q *ledQueue) bytes() int64           { return q.contents().ReadyBytes + q.contents().UnackedBytes }

var perQueue = slices.Concat([]series[ledQueue]{
	{"queue_coarse_metrics", "queue_messages", "Messages in the queue.",
		func(q *ledQueue) float64 { return float64(q.Ready + q.Unacked + q.Delayed + q.DeadLetters) }},
	{"queue_coarse_metrics", "queue_messages_ready", "Messages ready to be delivered.",
		func(q *ledQueue) float64 { return float64(q.Ready) }},
	{"queue_coarse_metrics", "queue_messages_unacked", "Messages delivered and not acknowledged yet.",
		func(q *ledQueue) float64 { return float64(q.Unacked) }},

	{"queue_consumer_count", "queue_consumers", "Consumers of the queue.",
		func(q *ledQueue) float64 { return float64(q.Consumers) }},

	{"queue_metrics", "queue_consumers", "Consumers of the queue.",
		func(q *ledQueue) float64 { return float64(q.Consumers) }},
	{"queue_metrics", "queue_consumer_capacity", "Fraction of the time in which consumers had room.", (*ledQueue).capacity},
	{"queue_metrics", "queue_consumer_utilisation", "The former name of the consumer capacity.", (*ledQueue).capacity},
	{"queue_metrics", "queue_process_memory_bytes", "Memory that the messages of the queue take.",
		func(q *ledQueue) float64 { return float64(q.Resident) }},

	{"", "brokerd_queue_messages_delayed", "Messages that wait for their next delivery after consumers gave them back.",
		func(q *ledQueue) float64 { return float64(q.Delayed) }},
	{"", "brokerd_queue_messages_dlx", "Dead letters that wait for the queues that are to get them.",
		func(q *ledQueue) float64 { return float64(q.DeadLetters) }},
	{"", "brokerd_queue_resident_bytes", "Messages of the queue in memory.",
		func(q *ledQueue) float64 { return float64(q.Resident) }},
}, counterSeries("queue_delivery_metrics", "queue", msgstat.Deliveries, (*ledQueue).totals))

// queuePublishes is split by exchange, as routedPublishes, for the rules that were written for RabbitMQ.
var queuePublishes = []series[ledQueue]{
	{"channel_queue_exchange_metrics", "queue_messages_published_total", "Messages that the queue was given.",
		func(q *ledQueue) float64 { return float64(q.totals()[msgstat.Published]) }},
}

var routedPublishes = []series[uint64]{
	{queuePublishes[0].family, queuePublishes[0].name, perQueueAndExchange[0].help, perQueueAndExchange[0].value},
}

// contentGauges need the contents of a queue. They are also added up for /metrics.
var contentGauges = []series[ledQueue]{
	{"queue_metrics", "queue_messages_bytes", "Bodies of ready and unacknowledged messages.",
		func(q *ledQueue) float64 { return float64(q.bytes()) }},
	{"queue_metrics", "queue_messages_ready_bytes", "Bodies of ready messages.",
		func(q *ledQueue) float64 { return float64(q.contents().ReadyBytes) }},
	{"queue_metrics", "queue_messages_unacked_bytes", "Bodies of unacknowledged messages.",
		func(q *ledQueue) float64 { return float64(q.contents().UnackedBytes) }},
	{"queue_metrics", "queue_messages_persistent", "Persistent messages.",
		func(q *ledQueue) float64 { return float64(q.contents().Persistent) }},
	{"queue_metrics", "queue_messages_persistent_bytes", "Bodies of persistent messages.",
		func(q *ledQueue) float64 { return float64(q.contents().PersistentBytes) }},
	{"queue_metrics", "queue_messages_ram", "Messages in memory.",
		func(q *ledQueue) float64 { return float64(q.contents().Resident) }},
	{"queue_metrics", "queue_messages_ram_bytes", "Bodies of messages in memory.",
		func(q *ledQueue) float64 { return float64(q.contents().ResidentBytes) }},
	{"queue_metrics", "queue_messages_ready_ram", "Ready messages in memory.",
		func(q *ledQueue) float64 { return float64(max(q.contents().Resident-q.Unacked, 0)) }},
	{"queue_metrics", "queue_messages_unacked_ram", "Unacknowledged messages in memory.",
		func(q *ledQueue) float64 { return float64(min(q.contents().Resident, q.Unacked)) }},
	{"queue_metrics", "queue_messages_paged_out", "Messages that are only on disk.",
		func(q *ledQueue) float64 { return float64(max(q.Ready+q.Unacked-q.contents().Resident, 0)) }},
	{"queue_metrics", "queue_messages_paged_out_bytes", "Bodies of messages that are only on disk.",
		func(q *ledQueue) float64 { return float64(max(q.bytes()-q.contents().ResidentBytes, 0)) }},

	{"", "brokerd_queue_groups_active", "Message groups that are held, wait for a retry or have messages held back.",
		func(q *ledQueue) float64 { return float64(q.contents().ActiveGroups) }},
	{"", "brokerd_queue_messages_held_back", "Ready messages that were passed over because their group was busy.",
		func(q *ledQueue) float64 { return float64(q.contents().HeldBack) }},
}

// contentFamilies are the sums of contentGauges as of the previous scrape.
func contentFamilies(s *Snapshot) []family {
	list, add := summed(contentGauges)
	q := ledQueue{asked: new(queue.Contents)}
	for q.Status, *q.asked = range s.Objects.LastContents {
		add(q)
	}
	return list
}

// perMember are the metrics of this node's member of a Raft group. Queues that share a group show
// the same ones.
var perMember = []series[replica.Standing]{
	{"ra_metrics", "raft_term", "Current term of the Raft group.",
		func(s *replica.Standing) float64 { return float64(s.Term) }},
	{"ra_metrics", "raft_last_written_index", "Last entry on this node.",
		func(s *replica.Standing) float64 { return float64(s.Last) }},
	{"ra_metrics", "raft_commit_index", "Last entry that a majority is known to have.",
		func(s *replica.Standing) float64 { return float64(s.Committed) }},
	{"ra_metrics", "raft_last_applied", "Last entry that has taken effect on this node.",
		func(s *replica.Standing) float64 { return float64(s.Applied) }},
	{"ra_metrics", "raft_snapshot_index", "Last entry that was cut off the log on this node.",
		func(s *replica.Standing) float64 { return float64(s.Cut) }},
	{"ra_metrics", "raft_commit_latency_seconds", "Time that the last entry took to commit; 0 on followers.",
		func(s *replica.Standing) float64 { return s.CommitLatency.Seconds() }},
}

const queueInfoHelp = "The type of a queue, and whether this node leads it or has a copy; always 1."

var queueInfo = []series[struct{}]{
	{"queue_coarse_metrics", "queue_info", queueInfoHelp, one[struct{}]},
	{"queue_consumer_count", "queue_info", queueInfoHelp, one[struct{}]},
	{"queue_metrics", "queue_info", queueInfoHelp, one[struct{}]},
}

// writeQueues writes the series of queues, and returns how many led queues it left out.
func (v *view) writeQueues() (leftOut int) {
	source := v.node.Objects
	var led []ledQueue
	for def, status := range source.LedQueues() {
		if v.wantsQueue(def.VHost, def.Name) {
			led = append(led, ledQueue{Status: status, def: def, source: source})
		}
	}
	slices.SortFunc(led, func(a, b ledQueue) int {
		return cmp.Or(cmp.Compare(a.def.VHost, b.def.VHost), cmp.Compare(a.def.Name, b.def.Name))
	})
	writeTable(v, queueInfo, func(add func(struct{}, ...string)) {
		shown := map[uint64]bool{}
		show := func(q *meta.Queue, membership string) {
			kind := classicQueue
			if q.Group != 0 {
				kind, shown[q.ID] = quorumQueue, true
			}
			if q.IsStream() {
				kind = streamQueue
			}
			add(struct{}{}, "membership", membership, "queue", q.Name, "queue_type", kind, "vhost", q.VHost)
		}
		for _, q := range led {
			show(q.def, "leader")
		}
		for q := range source.Copies() {
			if !shown[q.ID] && v.wantsQueue(q.VHost, q.Name) {
				show(q, "follower")
			}
		}
	})
	writeTable(v, perMember, func(add func(replica.Standing, ...string)) {
		if len(v.vhosts)+len(v.queues) == 0 {
			add(v.node.Metadata, "module", metadataGroup["module"], "ra_system", metadataGroup["ra_system"])
		}
		for q, s := range source.Copies() {
			if v.wantsQueue(q.VHost, q.Name) {
				add(s, "queue", q.Name, "vhost", q.VHost)
			}
		}
	})
	table := slices.Concat(perQueue, contentGauges, queueWaits)
	if !v.node.LikeRabbitMQ {
		table = append(table, queuePublishes...)
	}
	return writeTable(v, table, func(add func(ledQueue, ...string)) {
		for _, q := range led {
			add(q, "queue", q.def.Name, "vhost", q.def.VHost)
		}
	})
}

var perQueueAndExchange = []series[uint64]{
	{"queue_exchange_metrics", "queue_exchange_messages_published_total",
		"Messages that clients of this node published to the exchange and that were routed to the queue.",
		func(n *uint64) float64 { return float64(*n) }},
}

// writeInflows writes the pairs of queue and exchange, and returns how many it left out.
func (v *view) writeInflows() (leftOut int) {
	if v.node.LikeRabbitMQ {
		writeTable(v, routedPublishes, func(add func(uint64, ...string)) {
			v.eachInflow(func(q *meta.Queue, exchange string, n uint64) {
				add(n, "exchange", exchange, "exchange_vhost", q.VHost, "queue", q.Name, "queue_vhost", q.VHost, "vhost", q.VHost)
			})
		})
	}
	return writeTable(v, perQueueAndExchange, func(add func(uint64, ...string)) {
		v.eachInflow(func(q *meta.Queue, exchange string, n uint64) {
			add(n, "exchange", exchange, "queue", q.Name, "vhost", q.VHost)
		})
	})
}

func (v *view) eachInflow(visit func(q *meta.Queue, exchange string, n uint64)) {
	for q, inflow := range v.node.Objects.Inflows {
		if !v.wantsQueue(q.VHost, q.Name) {
			continue
		}
		counts := inflow.ByExchange()
		for _, exchange := range slices.Sorted(maps.Keys(counts)) {
			visit(q, exchange, counts[exchange])
		}
	}
}
