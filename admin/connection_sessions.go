package admin

import (
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func sessionsOf(c *frontend.OpenConnection) (list []*adminv1.ConnectionSession) {
	for _, s := range c.Sessions() {
		shown := &adminv1.ConnectionSession{Channel: uint32(s.Channel), HandleMax: s.HandleMax, NextIncomingId: s.NextIncomingID,
			NextOutgoingId: s.NextOutgoingID, IncomingWindow: s.IncomingWindow, RemoteIncomingWindow: s.RemoteIncomingWindow,
			RemoteOutgoingWindow: s.RemoteOutgoingWindow, Unsettled: s.Unsettled}
		for _, l := range s.Links {
			link := &adminv1.SessionLink{Handle: l.Handle, Name: text(l.Name), Outgoing: l.Outgoing, Address: text(l.Address), Queue: text(l.Queue),
				SendMode: l.SendMode, MaxMessageSize: l.MaxMessageSize, DeliveryCount: l.DeliveryCount, Credit: l.Credit, Unconfirmed: l.Unconfirmed}
			for _, name := range l.Filters {
				link.Filters = append(link.Filters, text(name))
			}
			shown.Links = append(shown.Links, link)
		}
		list = append(list, shown)
	}
	return list
}
