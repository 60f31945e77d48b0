package main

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

var queuesGroups = verb{
	use: "groups NAME", short: "Show the largest or the oldest message groups of a queue, and who holds them",
	columns: messageGroupColumns.Names(),
	long: "groups counts the messages of each group of a queue with group-by. It reads the backlog for up to two\n" +
		"seconds. The age is that of a group's oldest message.",
	example: "brokerctl queues groups orders\nbrokerctl queues groups orders --oldest --count 1",
	subject: "queue", args: atMost(1, "one name"), complete: completeQueues,
	flags: func(fs *pflag.FlagSet) {
		fs.Bool("oldest", false, "show the oldest groups instead of the largest")
		fs.Uint64("count", 10, "most groups to show, up to 1000")
	},
	run: func(c *call) error { return list(c, messageGroupColumns, c.messageGroups) },
}

func (c *call) messageGroups(string) (p page[*adminv1.MessageGroup], err error) {
	count, err := c.bounded("count", 1000)
	if err != nil {
		return p, err
	}
	r, err := c.queues().GetMessageGroups(c.ctx, &adminv1.GetMessageGroupsRequest{Vhost: c.vhost, Name: c.name, Count: count})
	if err != nil {
		return p, err
	}
	if r.GetGroupBy() == "" {
		return p, client.Problemf(client.ExitData, "queue %q has no message groups; set x-group-by or the policy key group-by", c.name)
	}
	if r.GetPartial() {
		c.warn("the queue is too large to count exactly; these are lower bounds from %d messages", r.GetExamined())
	}
	if r.GetIndexFull() {
		c.warn("so many messages are blocked that other groups wait too")
	}
	if p.items = r.GetLargest(); c.bool("oldest") {
		p.items = r.GetOldest()
	}
	return p, nil
}
