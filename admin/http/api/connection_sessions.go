package api

import (
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// listSessions lists the sessions of a connection of AMQP 1.0 with their links.
func listSessions(c *call) (any, error) {
	r, err := adminv1.NewConnectionServiceClient(c.admin).GetConnection(c.ctx(), &adminv1.GetConnectionRequest{Name: c.params["name"]})
	if err != nil {
		return nil, err
	}
	if r.GetConnection().GetProtocol() != frontend.AMQP10Title {
		return nil, bad("connection does not use AMQP 1.0")
	}
	sessions := []any{}
	for _, s := range r.GetConnection().GetSessions() {
		links := map[bool][]any{false: {}, true: {}}
		for _, l := range s.GetLinks() {
			links[l.GetOutgoing()] = append(links[l.GetOutgoing()], showSessionLink(l))
		}
		sessions = append(sessions, obj("channel_number", s.GetChannel(), "handle_max", s.GetHandleMax(),
			"next_incoming_id", s.GetNextIncomingId(), "incoming_window", s.GetIncomingWindow(), "next_outgoing_id", s.GetNextOutgoingId(),
			"remote_incoming_window", s.GetRemoteIncomingWindow(), "remote_outgoing_window", s.GetRemoteOutgoingWindow(),
			"outgoing_unsettled_deliveries", s.GetUnsettled(), "incoming_links", links[false], "outgoing_links", links[true]))
	}
	return sessions, nil
}

func showSessionLink(l *adminv1.SessionLink) *object {
	o := obj("handle", l.GetHandle(), "link_name", l.GetName(), "max_message_size", l.GetMaxMessageSize(),
		"delivery_count", l.GetDeliveryCount(), "credit", l.GetCredit())
	if !l.GetOutgoing() {
		o.add("target_address", l.GetAddress())
		o.add("snd_settle_mode", l.GetSendMode())
		o.add("unconfirmed_messages", l.GetUnconfirmed())
		return o
	}
	filters := []any{}
	for _, name := range l.GetFilters() {
		filters = append(filters, obj("name", name))
	}
	o.add("source_address", l.GetAddress())
	o.add("queue_name", l.GetQueue())
	o.add("send_settled", l.GetSendMode() == "settled")
	o.add("filter", filters)
	return o
}
