package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ConsumersCommand = noun("consumers", "consumer", "Consumers of queues", consumersList)

var ConsumerColumns = output.Columns[*adminv1.Consumer]{
	{Name: "queue", Get: func(x *adminv1.Consumer) any { return x.GetQueue() }},
	{Name: "vhost", Get: func(x *adminv1.Consumer) any { return x.GetVhost() }},
	{Name: "tag", Get: func(x *adminv1.Consumer) any { return x.GetTag() }},
	{Name: "connection", Get: func(x *adminv1.Consumer) any { return x.GetConnection() }},
	{Name: "channel", Get: func(x *adminv1.Consumer) any { return x.GetChannel() }},
	{Name: "ack_required", Get: func(x *adminv1.Consumer) any { return x.GetAckRequired() }},
	{Name: "prefetch", Get: func(x *adminv1.Consumer) any { return x.GetPrefetch() }},
	{Name: "messages_unacknowledged", Get: func(x *adminv1.Consumer) any { return x.GetMessagesUnacknowledged() }},
	{Name: "messages_delivered", Get: func(x *adminv1.Consumer) any { return x.GetMessagesDelivered() }},
	{Name: "user", Get: func(x *adminv1.Consumer) any { return x.GetUser() }, Extra: true},
	{Name: "exclusive", Get: func(x *adminv1.Consumer) any { return x.GetExclusive() }, Extra: true},
	{Name: "priority", Get: func(x *adminv1.Consumer) any { return x.GetPriority() }, Extra: true},
	{Name: "node", Get: func(x *adminv1.Consumer) any { return x.GetNode() }, Extra: true},
	{Name: "active", Get: func(x *adminv1.Consumer) any {
		return x.GetActivity() != adminv1.ConsumerActivity_CONSUMER_ACTIVITY_WAITING
	}, Extra: true},
	{Name: "activity_status", Get: func(x *adminv1.Consumer) any { return activityStatus(x) }, Extra: true},
	{Name: "arguments", Get: func(x *adminv1.Consumer) any { return client.PlainTable(x.GetArguments()) }, Extra: true},
	{Name: "ack_time_ms", Get: func(x *adminv1.Consumer) any { return rounded(x.AckTimeMs) }, Extra: true},
	{Name: "oldest_unacknowledged_ms", Get: func(x *adminv1.Consumer) any { return x.GetOldestUnacknowledgedMs() }, Extra: true},
	{Name: "ack_lease", Get: func(x *adminv1.Consumer) any { return x.GetAckLeaseMs() }, Extra: true},
	{Name: "expired_leases", Get: func(x *adminv1.Consumer) any { return x.GetExpiredLeases() }, Extra: true},
}

// activityStatus returns RabbitMQ's name for a consumer's activity. Older nodes report none.
func activityStatus(x *adminv1.Consumer) string {
	if x.GetActivity() == adminv1.ConsumerActivity_CONSUMER_ACTIVITY_UNSPECIFIED {
		return "up"
	}
	return Enum(x.GetActivity().String(), "CONSUMER_ACTIVITY_")
}

func (c *Call) ConsumerPages(request *adminv1.ListConsumersRequest) Fetcher[*adminv1.Consumer] {
	return pages(c, adminv1.NewConsumerServiceClient(c.conn).ListConsumers, request, (*adminv1.ListConsumersResponse).GetConsumers)
}

var consumersList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List consumers",
	Columns: ConsumerColumns.Names(),
	Example: "brokerctl consumers list\nbrokerctl consumers list --queue orders --output json",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "queue")
		fs.String("queue", "", "only those of this queue")
		fs.String("connection", "", "only those of this connection")
	},
	Run: inVHosts(func(c *Call, vhost string) error {
		return List(c, ConsumerColumns, c.ConsumerPages(&adminv1.ListConsumersRequest{Vhost: vhost, Queue: c.Text("queue"),
			Connection: c.Text("connection"), NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	}),
}
