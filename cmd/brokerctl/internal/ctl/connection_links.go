package ctl

import (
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

var connectionsLinks = Verb{
	Use: "links NAME", Short: "List the links of an AMQP 1.0 connection",
	Columns: sessionLinkColumns.Names(),
	Example: "brokerctl connections links CONNECTION",
	Subject: "connection", Args: AtMost(1, "one name"), Complete: completeConnections,
	Run: func(c *Call) error {
		return List(c, sessionLinkColumns, func(string) (p Page[sessionLink], _ error) {
			r, err := c.connections().GetConnection(c.Ctx, &adminv1.GetConnectionRequest{Name: c.name})
			for _, s := range r.GetConnection().GetSessions() {
				for _, l := range s.GetLinks() {
					p.Items = append(p.Items, sessionLink{l, s})
				}
			}
			return p, err
		})
	},
}
