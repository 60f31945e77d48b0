package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ChannelsCommand = noun("channels", "channel", "Channels of connections", channelsList)

var ChannelColumns = append(output.Columns[*adminv1.Channel]{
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

func (c *Call) ChannelPages(request *adminv1.ListChannelsRequest) Fetcher[*adminv1.Channel] {
	return pages(c, adminv1.NewChannelServiceClient(c.conn).ListChannels, request, (*adminv1.ListChannelsResponse).GetChannels)
}

var channelsList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List channels of all virtual hosts, or of one with --vhost",
	Columns: ChannelColumns.Names(),
	Example: "brokerctl channels list\nbrokerctl channels list --of-user guest --output json",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "connection")
		fs.String("of-user", "", "only those of this user")
		fs.String("connection", "", "only those of this connection")
	},
	Run: func(c *Call) error {
		return List(c, ChannelColumns, c.ChannelPages(&adminv1.ListChannelsRequest{Vhost: c.ChosenVHost(), User: c.Text("of-user"),
			Connection: c.Text("connection"), NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	},
}
