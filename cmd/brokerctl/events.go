package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var eventColumns = output.Columns[*adminv1.WatchEventsResponse]{
	{Name: "time", Get: func(e *adminv1.WatchEventsResponse) any { return moment(e.GetTime()) }},
	{Name: "node", Get: func(e *adminv1.WatchEventsResponse) any { return e.GetNode() }},
	{Name: "event", Get: func(e *adminv1.WatchEventsResponse) any { return e.GetName() }},
	{Name: "details", Get: func(e *adminv1.WatchEventsResponse) any { return client.PlainTable(e.GetDetails()) }},
}

func (c *call) watches() adminv1.WatchServiceClient { return adminv1.NewWatchServiceClient(c.conn) }

var eventsCommand = verb{
	use: "events [PATTERN...]", short: "Watch what happens: queues declared, connections closed and so on",
	columns: eventColumns.Names(),
	long: "events prints what happens on all nodes, in all virtual hosts or in that of --vhost. Patterns are as of a topic exchange:\n" +
		"queue.* or #.deleted.",
	example: "brokerctl events --for 100ms\nbrokerctl events 'queue.*' 'user.#' --for 100ms --output json",
	args:    cobra.ArbitraryArgs, flags: watchFlags,
	run: func(c *call) error {
		return follow(c, eventColumns, c.watches().WatchEvents, &adminv1.WatchEventsRequest{Patterns: c.args, Vhost: c.chosenVHost()}, nil)
	},
}

var logColumns = output.Columns[*adminv1.WatchLogsResponse]{
	{Name: "time", Get: func(l *adminv1.WatchLogsResponse) any { return moment(l.GetTime()) }},
	{Name: "node", Get: func(l *adminv1.WatchLogsResponse) any { return l.GetNode() }},
	{Name: "level", Get: func(l *adminv1.WatchLogsResponse) any { return l.GetLevel() }},
	{Name: "message", Get: func(l *adminv1.WatchLogsResponse) any { return l.GetMessage() }},
	{Name: "attributes", Get: func(l *adminv1.WatchLogsResponse) any {
		o := output.Object{}
		for _, a := range l.GetAttributes() {
			o = append(o, output.Member{Name: a.GetKey(), Value: a.GetValue()})
		}
		return o
	}},
}

var logsCommand = verb{
	use: "logs", short: "Show the last lines of the logs, and follow them",
	columns: logColumns.Names(),
	example: "brokerctl logs --tail 20\nbrokerctl logs --level warn --follow --for 100ms",
	flags: func(fs *pflag.FlagSet) {
		fs.Uint64("tail", 50, "lines of the past, at most 1000")
		fs.String("level", "info", "least level: debug, info, warn or error")
		fs.BoolP("follow", "f", false, "go on with new lines")
		fs.Bool("local", false, "only of the node that is asked")
		watchFlags(fs)
	},
	run: func(c *call) error {
		tail, err := c.bounded("tail", 1000)
		if err != nil {
			return err
		}
		return follow(c, logColumns, c.watches().WatchLogs, &adminv1.WatchLogsRequest{Level: c.text("level"), Tail: tail,
			NoFollow: !c.bool("follow"), LocalOnly: c.bool("local")}, nil)
	},
}
