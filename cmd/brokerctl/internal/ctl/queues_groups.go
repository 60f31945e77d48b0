package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var messageGroupColumns = output.Columns[*adminv1.MessageGroup]{
	{Name: "key", Get: func(g *adminv1.MessageGroup) any { return g.GetKey() }},
	{Name: "ready", Get: func(g *adminv1.MessageGroup) any { return g.GetMessagesReady() }},
	{Name: "unacknowledged", Get: func(g *adminv1.MessageGroup) any { return g.GetMessagesUnacknowledged() }},
	{Name: "delayed", Get: func(g *adminv1.MessageGroup) any { return g.GetMessagesDelayed() }},
	{Name: "age_seconds", Get: func(g *adminv1.MessageGroup) any { return g.GetAgeMs() / 1000 }},
	{Name: "consumer_tag", Get: func(g *adminv1.MessageGroup) any { return g.GetConsumerTag() }},
}

var queuesGroups = Verb{
	Use: "groups NAME", Short: "Show the largest or the oldest message groups of a queue, and who holds them",
	Columns: messageGroupColumns.Names(),
	Long: "groups counts the messages of each group of a queue with group-by. It reads the backlog for up to two\n" +
		"seconds. The age is that of a group's oldest message.",
	Example: "brokerctl queues groups orders\nbrokerctl queues groups orders --oldest --count 1",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("oldest", false, "show the oldest groups instead of the largest")
		fs.Uint64("count", 10, "number of groups to show, up to 1000")
	},
	Run: func(c *Call) error { return List(c, messageGroupColumns, c.messageGroups) },
}

func (c *Call) messageGroups(string) (p Page[*adminv1.MessageGroup], err error) {
	count, err := c.Bounded("count", 1000)
	if err != nil {
		return p, err
	}
	r, err := c.Queues().GetMessageGroups(c.Ctx, &adminv1.GetMessageGroupsRequest{Vhost: c.VHost, Name: c.name, Count: count})
	if err != nil {
		return p, err
	}
	if r.GetGroupBy() == "" {
		return p, client.Problemf(client.ExitData, "queue %q has no message groups; set x-group-by or the policy key group-by", c.name)
	}
	if r.GetPartial() {
		c.Warn("the queue is too large to count exactly; these are lower bounds from %d messages", r.GetExamined())
	}
	if r.GetIndexFull() {
		c.Warn("so many messages are blocked that other groups wait too")
	}
	if p.Items = r.GetLargest(); c.Bool("oldest") {
		p.Items = r.GetOldest()
	}
	return p, nil
}
