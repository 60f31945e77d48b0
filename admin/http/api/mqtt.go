package api

import (
	"strings"

	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) mqtt() adminv1.MQTTServiceClient { return adminv1.NewMQTTServiceClient(c.admin) }

func listMQTTSessions(c *call) (any, error) {
	return answerList(c, list[*adminv1.MQTTSession]{
		all: func() ([]*adminv1.MQTTSession, error) {
			return paging.All(c.ctx(), c.mqtt().ListMQTTSessions, &adminv1.ListMQTTSessionsRequest{Vhost: c.params["vhost"]},
				(*adminv1.ListMQTTSessionsResponse).GetSessions)
		},
		name: (*adminv1.MQTTSession).GetClientId,
		show: func(s *adminv1.MQTTSession, only *columns) *object {
			o, q := newObject(only, 8), s.GetQueue()
			o.add("client_id", s.GetClientId())
			o.add("vhost", q.GetVhost())
			o.add("queue", q.GetName())
			o.add("expiry_seconds", s.GetExpirySeconds())
			o.add("subscriptions", showMQTTSubscriptions(s.GetSubscriptions()))
			o.add("subscription_count", s.GetSubscriptionCount())
			if q.GetState() != adminv1.QueueState_QUEUE_STATE_DOWN {
				o.add("connected", q.GetConsumers() > 0)
				o.add("messages", q.GetMessagesReady()+q.GetMessagesUnacknowledged())
			}
			return o
		},
	})
}

func showMQTTSubscriptions(list []*adminv1.MQTTSubscription) []*object {
	out := make([]*object, len(list))
	for i, s := range list {
		if out[i] = obj("filter", s.GetFilter(), "qos", s.GetQos()); len(s.GetOptions()) > 0 {
			out[i].add("options", s.GetOptions())
		}
	}
	return out
}

func getMQTTClient(c *call) (any, error) {
	r, err := c.mqtt().GetMQTTClient(c.ctx(), &adminv1.GetMQTTClientRequest{Vhost: c.params["vhost"], ClientId: c.params["client"]})
	conn := r.GetConnection()
	return obj("connected", conn != nil || r.GetQueue().GetConsumers() > 0, "connection", orNull(conn.GetName()), "node", orNull(conn.GetNode()),
		"user", orNull(conn.GetUser()), "protocol", orNull(conn.GetProtocol()), "queue", orNull(r.GetQueue().GetName()),
		"subscriptions", showMQTTSubscriptions(r.GetSubscriptions()), "unreachable_nodes", r.GetUnreachableNodes()), explained(err)
}

func deleteMQTTSession(c *call) (any, error) {
	_, err := c.mqtt().DeleteMQTTSession(c.ctx(), &adminv1.DeleteMQTTSessionRequest{Vhost: c.params["vhost"], ClientId: c.params["client"]})
	return nil, err
}

func listRetained(c *call) (any, error) {
	r, err := c.mqtt().ListRetained(c.ctx(), &adminv1.ListRetainedRequest{Vhost: c.params["vhost"], Filter: c.query.Get("filter"), PageToken: c.query.Get("from")})
	items := []*object{}
	for _, m := range r.GetMessages() {
		items = append(items, obj("topic", m.GetTopic(), "qos", m.GetQos(), "preview", strings.ToValidUTF8(string(m.GetPayload()), "\uFFFD"),
			"payload_bytes", m.GetPayloadBytes(), "published", unixMilliOrNull(m.GetPublished()), "expires", unixMilliOrNull(m.GetExpires())))
	}
	return obj("items", items, "next", orNull(r.GetNextPageToken()), "stored_messages", r.GetStoredMessages(),
		"stored_bytes", r.GetStoredBytes(), "limit_bytes", r.GetLimitBytes()), err
}

func deleteRetained(c *call) (any, error) {
	r, err := c.mqtt().DeleteRetained(c.ctx(), &adminv1.DeleteRetainedRequest{Vhost: c.params["vhost"], Filter: c.query.Get("filter")})
	return obj("messages", r.GetMessages()), err
}
