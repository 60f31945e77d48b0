package main

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var mqttCommand = noun("mqtt", "", "Persistent sessions and retained messages of MQTT",
	noun("sessions", "session", "Sessions that outlast their connections", sessionsList, sessionsDelete),
	noun("retained", "", "The messages that new subscribers receive first", retainedList, retainedDelete))

func (c *call) mqtt() adminv1.MQTTServiceClient { return adminv1.NewMQTTServiceClient(c.conn) }

var mqttSessionColumns = output.Columns[*adminv1.MQTTSession]{
	{Name: "client_id", Get: func(s *adminv1.MQTTSession) any { return s.GetClientId() }},
	{Name: "vhost", Get: func(s *adminv1.MQTTSession) any { return s.GetQueue().GetVhost() }},
	{Name: "connections", Get: func(s *adminv1.MQTTSession) any { return knownStat(s.GetQueue(), s.GetQueue().GetConsumers()) }},
	{Name: "messages", Get: func(s *adminv1.MQTTSession) any {
		return knownStat(s.GetQueue(), s.GetQueue().GetMessagesReady()+s.GetQueue().GetMessagesUnacknowledged())
	}},
	{Name: "expiry_seconds", Get: func(s *adminv1.MQTTSession) any {
		if n := s.GetExpirySeconds(); n > 0 {
			return n
		}
		return nil
	}},
	{Name: "subscriptions", Get: func(s *adminv1.MQTTSession) any { return s.GetSubscriptionCount() }},
	{Name: "filters", Get: func(s *adminv1.MQTTSession) any {
		filters := []string{}
		for _, sub := range s.GetSubscriptions() {
			filters = append(filters, sub.GetFilter())
		}
		return filters
	}},
	{Name: "queue", Get: func(s *adminv1.MQTTSession) any { return s.GetQueue().GetName() }, Extra: true},
	{Name: "queue_type", Get: func(s *adminv1.MQTTSession) any { return s.GetQueue().GetType() }, Extra: true},
}

var sessionsList = verb{
	use: "list", aliases: []string{"ls"}, short: "List persistent sessions",
	columns: mqttSessionColumns.Names(), example: "brokerctl mqtt sessions list --prefix meter",
	flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		fs.String("prefix", "", "only those whose client id starts with this")
	},
	run: inVHosts(func(c *call, vhost string) error {
		return list(c, mqttSessionColumns, pages(c, c.mqtt().ListMQTTSessions,
			&adminv1.ListMQTTSessionsRequest{Vhost: vhost, ClientIdPrefix: c.text("prefix")}, (*adminv1.ListMQTTSessionsResponse).GetSessions))
	}),
}

var sessionsDelete = verb{
	use: "delete CLIENT_ID", aliases: []string{"rm"}, short: "Delete a session with its messages, and disconnect its client",
	example: "brokerctl mqtt sessions delete meter-7 --yes",
	subject: "session", args: atMost(1, "one client id"),
	run: func(c *call) error {
		if err := c.confirm("Delete MQTT session %q in virtual host %q with its messages", c.name, c.vhost); err != nil {
			return err
		}
		if _, err := c.mqtt().DeleteMQTTSession(c.ctx, &adminv1.DeleteMQTTSessionRequest{Vhost: c.vhost, ClientId: c.name}); err != nil {
			return err
		}
		return c.done(c.about(), "deleted MQTT session %q in virtual host %q", c.name, c.vhost)
	},
}

var retainedColumns = output.Columns[*adminv1.RetainedMessage]{
	{Name: "topic", Get: func(m *adminv1.RetainedMessage) any { return m.GetTopic() }},
	{Name: "qos", Get: func(m *adminv1.RetainedMessage) any { return m.GetQos() }},
	{Name: "payload_bytes", Get: func(m *adminv1.RetainedMessage) any { return m.GetPayloadBytes() }},
	{Name: "preview", Get: func(m *adminv1.RetainedMessage) any { return strings.ToValidUTF8(string(m.GetPayload()), "\uFFFD") }},
	{Name: "published", Get: func(m *adminv1.RetainedMessage) any { return moment(m.GetPublished()) }, Extra: true},
	{Name: "expires", Get: func(m *adminv1.RetainedMessage) any { return moment(m.GetExpires()) }, Extra: true},
}

var retainedList = verb{
	use: "list [FILTER]", aliases: []string{"ls"}, short: "List the retained messages of a virtual host",
	columns: retainedColumns.Names(), example: "brokerctl mqtt retained list 'meters/+/status'", args: atMost(1, "one topic filter"),
	run: func(c *call) error {
		return list(c, retainedColumns, pages(c, c.mqtt().ListRetained,
			&adminv1.ListRetainedRequest{Vhost: c.vhost, Filter: strings.Join(c.args, "")}, (*adminv1.ListRetainedResponse).GetMessages))
	},
}

var retainedDelete = verb{
	use: "delete FILTER", aliases: []string{"rm"}, short: "Delete the retained messages that a topic filter matches",
	example: "brokerctl mqtt retained delete 'meters/7/#' --yes",
	subject: "topic filter", args: atMost(1, "one topic filter"),
	run: func(c *call) error {
		if err := c.confirm("Delete the retained messages that %q matches in virtual host %q", c.name, c.vhost); err != nil {
			return err
		}
		r, err := c.mqtt().DeleteRetained(c.long(), &adminv1.DeleteRetainedRequest{Vhost: c.vhost, Filter: c.name})
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "messages", Value: r.GetMessages()}}, "deleted %d retained messages in virtual host %q", r.GetMessages(), c.vhost)
	},
}
