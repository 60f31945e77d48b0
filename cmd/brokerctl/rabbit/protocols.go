package rabbit

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// listProtocolConnections is the command of one of RabbitMQ's plugins. protocol is a title without
// its version, and id the client property that identifies a connection.
func listProtocolConnections(protocol, id string, args cobra.PositionalArgs) ctl.Verb {
	type column = output.Column[*adminv1.Connection]
	name := "list_" + strings.ToLower(strings.ReplaceAll(protocol, " ", "_")) + "_connections"
	return ctl.Verb{Use: name + " [COLUMN...]", Short: "connections list", Args: args, Example: "brokerctl " + name + " user " + id,
		Run: func(c *ctl.Call) error {
			columns := renamed(rabbitConnectionColumns, map[string]string{"name": "conn_name", "pid": "connection", "state": "connection_state"},
				column{Name: id, Get: func(x *adminv1.Connection) any { return client.Plain(x.GetClientProperties()[id]) }},
				column{Name: "auth_login", Get: func(x *adminv1.Connection) any { return x.GetUser() }},
				column{Name: "version", Get: func(x *adminv1.Connection) any { return strings.TrimPrefix(x.GetProtocol(), protocol+" ") }})
			all := c.ConnectionPages(&adminv1.ListConnectionsRequest{Vhost: c.ChosenVHost()})
			return rabbitList(c, columns, []string{id, "conn_name"},
				all.Where(func(x *adminv1.Connection) bool { return strings.HasPrefix(x.GetProtocol(), protocol+" ") }), "Listing %s connections ...", protocol)
		}}
}

func listAMQP10Connections(columns cobra.PositionalArgs) ctl.Verb {
	return ctl.Verb{Use: "list_amqp10_connections [COLUMN...]", Short: "connections list", Args: columns,
		Example: "brokerctl list_amqp10_connections user container_id",
		Run: func(c *ctl.Call) error {
			all := c.ConnectionPages(&adminv1.ListConnectionsRequest{Vhost: c.ChosenVHost()})
			return rabbitList(c, rabbitConnectionColumns, []string{"pid"},
				all.Where(func(x *adminv1.Connection) bool { return x.GetProtocolTerm() == "{1,0}" }), "Listing AMQP 1.0 connections ...")
		}}
}
