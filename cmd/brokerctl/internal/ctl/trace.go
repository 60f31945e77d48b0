package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var traceColumns = output.Columns[*adminv1.TraceMessagesResponse]{
	{Name: "time", Get: func(t *adminv1.TraceMessagesResponse) any { return moment(t.GetTime()) }},
	{Name: "node", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetNode() }},
	{Name: "step", Get: func(t *adminv1.TraceMessagesResponse) any { return Enum(t.GetStep().String(), "TRACE_STEP_") }},
	{Name: "vhost", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetVhost() }, Extra: true},
	{Name: "exchange", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetExchange() }},
	{Name: "routing_key", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetRoutingKey() }},
	{Name: "queue", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetQueue() }},
	{Name: "queues", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetQueues() }},
	{Name: "message_id", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetMessageId() }},
	{Name: "correlation_id", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetCorrelationId() }, Extra: true},
	{Name: "connection", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetConnection() }, Extra: true},
	{Name: "channel", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetChannel() }, Extra: true},
	{Name: "user", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetUser() }, Extra: true},
	{Name: "body_size", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetBodySize() }},
	{Name: "redelivered", Get: func(t *adminv1.TraceMessagesResponse) any { return t.GetRedelivered() }, Extra: true},
	{Name: "headers", Get: func(t *adminv1.TraceMessagesResponse) any { return client.PlainTable(t.GetHeaders()) }, Extra: true},
}

var TraceCommand = Verb{
	Use: "trace", Short: "Follow messages live: publish, route, enqueue, commit, deliver, ack, dead-letter",
	Columns: traceColumns.Names(),
	Long: "trace follows matching messages on all nodes while it runs, in all virtual hosts or in --vhost. If it cannot\n" +
		"keep up, the node disconnects it; use a narrower filter.",
	Example: "brokerctl trace --exchange events --key '^order\\.' --for 100ms\n" +
		"brokerctl trace --message-id 42 --for 100ms --output json",
	Flags: func(fs *pflag.FlagSet) {
		messageFilterFlags(fs, false)
		fs.String("exchange", "", "only messages published to this exchange (--exchange '' for the default one)")
		fs.String("queue", "", "only messages of this queue")
		watchFlags(fs)
	},
	Run: func(c *Call) error {
		filter, err := c.messageFilter()
		if err != nil {
			return err
		}
		r := &adminv1.TraceMessagesRequest{Vhost: c.ChosenVHost(), Filter: filter, Queue: c.Text("queue")}
		r.Exchange = optional(c, "exchange", c.Text)
		return Follow(c, traceColumns, adminv1.NewMessageServiceClient(c.conn).TraceMessages, r, nil)
	},
}
