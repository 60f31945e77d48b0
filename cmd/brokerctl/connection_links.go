package main

import (
	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// sessionLink is a link of AMQP 1.0 with its session.
type sessionLink struct {
	*adminv1.SessionLink
	session *adminv1.ConnectionSession
}

var clientRoles = map[bool]string{false: "sender", true: "receiver"}

var sessionLinkColumns = output.Columns[sessionLink]{
	{Name: "session", Get: func(l sessionLink) any { return l.session.GetChannel() }},
	{Name: "name", Get: func(l sessionLink) any { return l.GetName() }},
	{Name: "role", Get: func(l sessionLink) any { return clientRoles[l.GetOutgoing()] }},
	{Name: "address", Get: func(l sessionLink) any { return l.GetAddress() }},
	{Name: "credit", Get: func(l sessionLink) any { return l.GetCredit() }},
	{Name: "delivery_count", Get: func(l sessionLink) any { return l.GetDeliveryCount() }},
	{Name: "unconfirmed", Get: func(l sessionLink) any { return l.GetUnconfirmed() }},
	{Name: "queue", Get: func(l sessionLink) any { return l.GetQueue() }, Extra: true},
	{Name: "send_mode", Get: func(l sessionLink) any { return l.GetSendMode() }, Extra: true},
	{Name: "filters", Get: func(l sessionLink) any { return l.GetFilters() }, Extra: true},
	{Name: "session_unsettled", Get: func(l sessionLink) any { return l.session.GetUnsettled() }, Extra: true},
}

var connectionsLinks = verb{
	use: "links NAME", short: "List the links of a connection of AMQP 1.0",
	columns: sessionLinkColumns.Names(),
	example: "brokerctl connections links CONNECTION",
	subject: "connection", args: atMost(1, "one name"), complete: completeConnections,
	run: func(c *call) error {
		return list(c, sessionLinkColumns, func(string) (p page[sessionLink], _ error) {
			r, err := c.connections().GetConnection(c.ctx, &adminv1.GetConnectionRequest{Name: c.name})
			for _, s := range r.GetConnection().GetSessions() {
				for _, l := range s.GetLinks() {
					p.items = append(p.items, sessionLink{l, s})
				}
			}
			return p, err
		})
	},
}

func listAMQP10Connections(columns cobra.PositionalArgs) verb {
	return verb{use: "list_amqp10_connections [COLUMN...]", short: "connections list", args: columns,
		example: "brokerctl list_amqp10_connections user container_id",
		run: func(c *call) error {
			all := c.connectionPages(&adminv1.ListConnectionsRequest{Vhost: c.chosenVHost()})
			return rabbitList(c, rabbitConnectionColumns, []string{"pid"},
				all.where(func(x *adminv1.Connection) bool { return x.GetProtocolTerm() == "{1,0}" }), "Listing AMQP 1.0 connections ...")
		}}
}
