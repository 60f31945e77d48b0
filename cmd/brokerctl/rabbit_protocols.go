package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// listProtocolConnections is the command of one of RabbitMQ's plugins. protocol is a title without
// its version, and id the client property that identifies a connection.
func listProtocolConnections(protocol, id string, args cobra.PositionalArgs) verb {
	type column = output.Column[*adminv1.Connection]
	name := "list_" + strings.ToLower(strings.ReplaceAll(protocol, " ", "_")) + "_connections"
	return verb{use: name + " [COLUMN...]", short: "connections list", args: args, example: "brokerctl " + name + " user " + id,
		run: func(c *call) error {
			columns := renamed(rabbitConnectionColumns, map[string]string{"name": "conn_name", "pid": "connection", "state": "connection_state"},
				column{Name: id, Get: func(x *adminv1.Connection) any { return client.Plain(x.GetClientProperties()[id]) }},
				column{Name: "auth_login", Get: func(x *adminv1.Connection) any { return x.GetUser() }},
				column{Name: "version", Get: func(x *adminv1.Connection) any { return strings.TrimPrefix(x.GetProtocol(), protocol+" ") }})
			all := c.connectionPages(&adminv1.ListConnectionsRequest{Vhost: c.chosenVHost()})
			return rabbitList(c, columns, []string{id, "conn_name"},
				all.where(func(x *adminv1.Connection) bool { return strings.HasPrefix(x.GetProtocol(), protocol+" ") }), "Listing %s connections ...", protocol)
		}}
}
