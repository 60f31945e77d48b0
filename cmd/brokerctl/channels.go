package main

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var channelsCommand = noun("channels", "channel", "Channels of connections", channelsList)

var channelColumns = append(output.Columns[*adminv1.Channel]{
	{Name: "connection", Get: func(x *adminv1.Channel) any { return x.GetConnection() }},
	{Name: "number", Get: func(x *adminv1.Channel) any { return x.GetNumber() }},
	{Name: "vhost", Get: func(x *adminv1.Channel) any { return x.GetVhost() }},
	{Name: "user", Get: func(x *adminv1.Channel) any { return x.GetUser() }},
	{Name: "mode", Get: func(x *adminv1.Channel) any { return channelMode(x) }},
	{Name: "prefetch", Get: func(x *adminv1.Channel) any { return x.GetPrefetch() }},
	{Name: "consumers", Get: func(x *adminv1.Channel) any { return x.GetConsumers() }},
	{Name: "messages_unacknowledged", Get: func(x *adminv1.Channel) any { return x.GetMessagesUnacknowledged() }},
	{Name: "messages_unconfirmed", Get: func(x *adminv1.Channel) any { return x.GetMessagesUnconfirmed() }},
	{Name: "messages_uncommitted", Get: func(x *adminv1.Channel) any { return x.GetMessagesUncommitted() }, Extra: true},
	{Name: "global_prefetch", Get: func(x *adminv1.Channel) any { return x.GetGlobalPrefetch() }, Extra: true},
	{Name: "confirms", Get: func(x *adminv1.Channel) any { return x.GetConfirms() }, Extra: true},
	{Name: "transactional", Get: func(x *adminv1.Channel) any { return x.GetTransactional() }, Extra: true},
	{Name: "node", Get: func(x *adminv1.Channel) any { return x.GetNode() }, Extra: true},
	{Name: "messages", Get: func(x *adminv1.Channel) any { return countsObject(x.GetMessages()) }, Extra: true},
}, messageRates[*adminv1.Channel]()...)

func channelMode(x *adminv1.Channel) string {
	switch {
	case x.GetConfirms():
		return "confirm"
	case x.GetTransactional():
		return "transaction"
	}
	return "plain"
}

func (c *call) channelPages(request *adminv1.ListChannelsRequest) fetcher[*adminv1.Channel] {
	return pages(c, adminv1.NewChannelServiceClient(c.conn).ListChannels, request, (*adminv1.ListChannelsResponse).GetChannels)
}

var channelsList = verb{
	use: "list", aliases: []string{"ls"}, short: "List channels of all virtual hosts, or of one with --vhost",
	columns: channelColumns.Names(),
	example: "brokerctl channels list\nbrokerctl channels list --of-user guest --output json",
	flags: func(fs *pflag.FlagSet) {
		filterFlags(fs, "connection")
		fs.String("of-user", "", "only those of this user")
		fs.String("connection", "", "only those of this connection")
	},
	run: func(c *call) error {
		return list(c, channelColumns, c.channelPages(&adminv1.ListChannelsRequest{Vhost: c.chosenVHost(), User: c.text("of-user"),
			Connection: c.text("connection"), NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}))
	},
}
