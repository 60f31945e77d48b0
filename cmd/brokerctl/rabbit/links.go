package rabbit

import (
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func lastChanged(l *adminv1.Link) any { return l.GetSince().AsTime().Format(time.DateTime) }

func rabbitLinkState(l *adminv1.Link) any { return client.RabbitLinkState(l) }

var shovelStatusColumns = slices.Concat(output.Columns[*adminv1.Link]{
	{Name: "name", Get: func(l *adminv1.Link) any { return l.GetName() }},
	{Name: "vhost", Get: func(l *adminv1.Link) any { return l.GetVhost() }},
	{Name: "type", Get: func(*adminv1.Link) any { return "dynamic" }},
	{Name: "state", Get: rabbitLinkState},
	{Name: "termination_reason", Get: func(l *adminv1.Link) any { return l.GetError() }},
	{Name: "last_changed", Get: lastChanged},
	{Name: "forwarded", Get: func(l *adminv1.Link) any { return l.GetForwarded() }},
	{Name: "pending", Get: func(l *adminv1.Link) any { return l.GetPending() }},
}, endColumns("source", (*adminv1.Link).GetSource), endColumns("destination", (*adminv1.Link).GetDestination), output.Columns[*adminv1.Link]{
	{Name: "remaining", Get: client.RabbitRemaining},
	{Name: "remaining_unacked", Get: client.RabbitRemainingUnacked},
})

func endColumns(name string, end func(*adminv1.Link) *adminv1.LinkEnd) output.Columns[*adminv1.Link] {
	return output.Columns[*adminv1.Link]{
		{Name: name, Get: func(l *adminv1.Link) any { return end(l).GetUri() }},
		{Name: name + "_protocol", Get: func(l *adminv1.Link) any { return end(l).GetProtocol() }},
		{Name: name + "_queue", Get: func(l *adminv1.Link) any { return end(l).GetQueue() }},
		{Name: name + "_exchange", Get: func(l *adminv1.Link) any { return end(l).GetExchange() }},
		{Name: name + "_exchange_key", Get: func(l *adminv1.Link) any { return end(l).GetRoutingKey() }},
	}
}

var federationStatusColumns = slices.Concat(ctl.FederationIdentity, output.Columns[*adminv1.Link]{
	{Name: "vhost", Get: func(l *adminv1.Link) any { return l.GetVhost() }},
	{Name: "status", Get: rabbitLinkState},
	{Name: "error", Get: func(l *adminv1.Link) any { return l.GetError() }},
	{Name: "last_changed", Get: lastChanged},
	{Name: "uri", Get: func(l *adminv1.Link) any { return l.GetSource().GetUri() }},
	{Name: "exchange", Get: func(l *adminv1.Link) any { return l.GetDestination().GetExchange() }},
	{Name: "upstream_exchange", Get: func(l *adminv1.Link) any { return l.GetSource().GetExchange() }},
	{Name: "queue", Get: func(l *adminv1.Link) any { return l.GetDestination().GetQueue() }},
	{Name: "upstream_queue", Get: func(l *adminv1.Link) any { return l.GetSource().GetQueue() }},
	{Name: "consumer_tag", Get: func(l *adminv1.Link) any { return l.GetConsumerTag() }},
})

// rabbitLinks are the commands of RabbitMQ's shovel and federation plugins.
func rabbitLinks(a *ctl.App) []*cobra.Command {
	return []*cobra.Command{
		change(a, "shovel_status", "shovels list --all-vhosts", "brokerctl shovel_status", "Listing shovels ...", nil,
			func(c *ctl.Call) error {
				return ctl.List(c, shovelStatusColumns, c.LinkPages(ctl.ShovelLink, "", false))
			}),
		change(a, "restart_shovel", "shovels restart", "brokerctl restart_shovel archive", "Restarting shovel %s ...", []string{"NAME"},
			func(c *ctl.Call) error { return c.RestartLink(ctl.ShovelLink, c.VHost, c.Args[0]) }),
		change(a, "delete_shovel", "shovels delete", "brokerctl delete_shovel archive", "Deleting shovel %s ...", []string{"NAME"},
			func(c *ctl.Call) error {
				return c.DeleteParameter(&adminv1.Parameter{Vhost: c.VHost, Component: ctl.ShovelParameter.Component, Name: c.Args[0]})
			}, func(fs *pflag.FlagSet) { fs.Bool("force", false, "accepted and ignored") }),
		change(a, "federation_status", "federation list --all-vhosts", "brokerctl federation_status", "Listing federation links ...", nil,
			func(c *ctl.Call) error {
				return ctl.List(c, federationStatusColumns, c.LinkPages(ctl.FederationLink, "", c.Bool("only-down")))
			}, ctl.OnlyDownFlag),
		change(a, "restart_federation_link", "federation restart", "brokerctl restart_federation_link origin",
			"Restarting federation link %s ...", []string{"ID"}, func(c *ctl.Call) error { return c.RestartFederation(c.Args[0]) }),
	}
}
