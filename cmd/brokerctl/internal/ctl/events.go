package ctl

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var EventColumns = output.Columns[*adminv1.WatchEventsResponse]{
	{Name: "time", Get: func(e *adminv1.WatchEventsResponse) any { return moment(e.GetTime()) }},
	{Name: "node", Get: func(e *adminv1.WatchEventsResponse) any { return e.GetNode() }},
	{Name: "event", Get: func(e *adminv1.WatchEventsResponse) any { return e.GetName() }},
	{Name: "details", Get: func(e *adminv1.WatchEventsResponse) any { return client.PlainTable(e.GetDetails()) }},
}

func (c *Call) Watches() adminv1.WatchServiceClient { return adminv1.NewWatchServiceClient(c.conn) }

var EventsCommand = Verb{
	Use: "events [PATTERN...]", Short: "Follow events, such as declared queues and closed connections",
	Columns: EventColumns.Names(),
	Long: "events prints the events of all nodes, for all virtual hosts or for --vhost. Patterns are those of a topic\n" +
		"exchange, such as queue.* or #.deleted.",
	Example: "brokerctl events --for 100ms\nbrokerctl events 'queue.*' 'user.#' --for 100ms --output json",
	Args:    cobra.ArbitraryArgs, Flags: watchFlags,
	Run: func(c *Call) error {
		return Follow(c, EventColumns, c.Watches().WatchEvents, &adminv1.WatchEventsRequest{Patterns: c.Args, Vhost: c.ChosenVHost()}, nil)
	},
}

var LogColumns = output.Columns[*adminv1.WatchLogsResponse]{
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

var LogsCommand = Verb{
	Use: "logs", Short: "Show the last lines of the logs, and follow them",
	Columns: LogColumns.Names(),
	Example: "brokerctl logs --tail 20\nbrokerctl logs --level warn --follow --for 100ms",
	Flags: func(fs *pflag.FlagSet) {
		fs.Uint64("tail", 50, "number of earlier lines, up to 1000")
		fs.String("level", "info", "minimum level: debug, info, warn or error")
		fs.BoolP("follow", "f", false, "keep printing new lines")
		fs.Bool("local", false, "only the connected node")
		watchFlags(fs)
	},
	Run: func(c *Call) error {
		tail, err := c.Bounded("tail", 1000)
		if err != nil {
			return err
		}
		return Follow(c, LogColumns, c.Watches().WatchLogs, &adminv1.WatchLogsRequest{Level: c.Text("level"), Tail: tail,
			NoFollow: !c.Bool("follow"), LocalOnly: c.Bool("local")}, nil)
	},
}
