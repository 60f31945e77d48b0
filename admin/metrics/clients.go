package metrics

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
)

var perExchange = counterSeries("exchange_metrics", "exchange", msgstat.Publishes, func(x *cluster.ExchangeTraffic) msgstat.Counts {
	return msgstat.Counts{msgstat.Published: x.In, msgstat.Confirmed: x.Confirmed, msgstat.Returned: x.Returned, msgstat.Dropped: x.Dropped}
})

var perConnection = []series[frontend.ConnectionStatus]{
	{"connection_coarse_metrics", "connection_incoming_bytes_total", "Bytes read from the client.",
		func(c *frontend.ConnectionStatus) float64 { return float64(c.Received) }},
	{"connection_coarse_metrics", "connection_outgoing_bytes_total", "Bytes written to the client.",
		func(c *frontend.ConnectionStatus) float64 { return float64(c.Sent) }},

	{"connection_metrics", "connection_incoming_packets_total", "Reads that brought frames.",
		func(c *frontend.ConnectionStatus) float64 { return float64(c.Reads) }},
	{"connection_metrics", "connection_outgoing_packets_total", "Writes of frames.",
		func(c *frontend.ConnectionStatus) float64 { return float64(c.Writes) }},
	{"connection_metrics", "connection_channels", "Open channels.",
		func(c *frontend.ConnectionStatus) float64 { return float64(c.Channels) }},
}

// channelGauges are also added up for /metrics.
var channelGauges = []series[frontend.ChannelStatus]{
	{"channel_metrics", "channel_consumers", "Consumers on channels.",
		func(c *frontend.ChannelStatus) float64 { return float64(c.Consumers) }},
	{"channel_metrics", "channel_messages_unacked", "Messages delivered and not acknowledged yet.",
		func(c *frontend.ChannelStatus) float64 { return float64(c.Unacked) }},
	{"channel_metrics", "channel_messages_unconfirmed", "Messages published and not confirmed yet.",
		func(c *frontend.ChannelStatus) float64 { return float64(c.Unconfirmed) }},
	{"channel_metrics", "channel_messages_uncommitted", "Messages published in open transactions.",
		func(c *frontend.ChannelStatus) float64 { return float64(c.Uncommitted) }},
	{"channel_metrics", "consumer_prefetch", "Prefetch limit for each new consumer.",
		func(c *frontend.ChannelStatus) float64 { return float64(c.Prefetch) }},
	{"channel_metrics", "channel_prefetch", "Prefetch limit for all consumers of a channel.",
		func(c *frontend.ChannelStatus) float64 { return float64(c.Global) }},
}

var (
	channelPublishes  = counterSeries("channel_exchange_metrics", "channel", msgstat.Publishes, sameCounts)
	channelDeliveries = counterSeries("channel_queue_metrics", "channel", msgstat.Deliveries, sameCounts)
)

func sameCounts(n *msgstat.Counts) msgstat.Counts { return *n }

// clientLabel has the form of the Erlang process id by which RabbitMQ labels both connections and
// channels. Metrics need no login, so it does not show the client's address.
func clientLabel(connection uint64, channel uint16) string {
	return fmt.Sprintf("<0.%d.%d>", connection, channel)
}

// writeClients writes the series of exchanges, connections and channels, and returns how many of
// them it left out. A scrape for certain queues has none.
func (v *view) writeClients() (leftOut int) {
	if len(v.queues) > 0 {
		return 0
	}
	source := v.node.Objects
	match := func(c frontend.Connection) bool { return v.wantsVHost(c.VHost) }
	leftOut = writeTable(v, perExchange, func(add func(cluster.ExchangeTraffic, ...string)) {
		for _, x := range slices.SortedFunc(source.ExchangeTraffic(), func(a, b cluster.ExchangeTraffic) int {
			return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
		}) {
			if v.wantsVHost(x.VHost) {
				add(x, "exchange", x.Name, "vhost", x.VHost)
			}
		}
	})
	leftOut += v.writeDelaying()
	leftOut += writeTable(v, perConnection, func(add func(frontend.ConnectionStatus, ...string)) {
		for _, open := range source.OpenConnections(match) {
			c := open.Status()
			add(c, "channel", clientLabel(c.ID, 0))
		}
	})
	if v.standalone || !v.all { // dashboards add up the counters of these names in /metrics
		v.writeChannelCounters(channelPublishes, "exchange", (*frontend.OpenChannel).ByExchange)
		v.writeChannelCounters(channelDeliveries, "queue", (*frontend.OpenChannel).ByQueue)
	}
	return leftOut + writeTable(v, channelGauges, func(add func(frontend.ChannelStatus, ...string)) {
		for _, open := range source.OpenChannels(match) {
			c := open.Status()
			add(c, "channel", clientLabel(c.Connection, c.Number), "vhost", c.VHost)
		}
	})
}

// writeChannelCounters writes a series for each channel and each object that it has counted for. What
// it has not counted by object lacks the label.
func (v *view) writeChannelCounters(table []series[msgstat.Counts], label string, of func(*frontend.OpenChannel) frontend.Breakdown) {
	writeTable(v, table, func(add func(msgstat.Counts, ...string)) {
		for _, open := range v.node.Objects.OpenChannels(func(c frontend.Connection) bool { return v.wantsVHost(c.VHost) }) {
			c, b := open.Status(), of(&open)
			channel := clientLabel(c.Connection, c.Number)
			if b.Rest != nil {
				b.Rest.Add(b.ByName[""]) // to Prometheus, the default exchange's empty label is none
				delete(b.ByName, "")
				add(*b.Rest, "channel", channel, "vhost", c.VHost)
			}
			for _, name := range slices.Sorted(maps.Keys(b.ByName)) {
				add(b.ByName[name], "channel", channel, label, name, "vhost", c.VHost)
			}
		}
	})
}

// channelFamilies are the sums of channelGauges.
func channelFamilies(s *Snapshot) []family {
	list, add := summed(channelGauges)
	for _, open := range s.Objects.OpenChannels(func(frontend.Connection) bool { return true }) {
		add(open.Status())
	}
	return list
}
