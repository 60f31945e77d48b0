package api

import (
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func listChannels(c *call) (any, error) { return answerChannels(c, "", "", true) }

// listVHostChannels has no pages in RabbitMQ either.
func listVHostChannels(c *call) (any, error) { return answerChannels(c, c.params["vhost"], "", false) }

func listConnectionChannels(c *call) (any, error) {
	if _, err := getConnection(c); err != nil {
		return nil, err
	}
	return answerChannels(c, "", c.params["name"], false)
}

func answerChannels(c *call, vhost, connection string, paged bool) (any, error) {
	l := list[*adminv1.Channel]{
		all:  func() ([]*adminv1.Channel, error) { return c.channels(vhost, connection) },
		show: c.showChannel,
	}
	if paged {
		l.name = channelName
	}
	if paged && c.query.Get("name") == "" { // the admin API filters by connection name
		l.orders, l.named = admin.OrdersChannels, true
		l.part = func(s selection) ([]*adminv1.Channel, int, error) {
			r, err := adminv1.NewChannelServiceClient(c.admin).ListChannels(c.ctx(), &adminv1.ListChannelsRequest{PageSize: uint32(s.size),
				Offset: uint32(s.skip), Vhost: vhost, Connection: connection, OrderBy: s.by, Descending: s.descending})
			return r.GetChannels(), int(r.GetTotalSize()), err
		}
	}
	return answerList(c, l)
}

func (c *call) channels(vhost, connection string) ([]*adminv1.Channel, error) {
	return paging.All(c.ctx(), adminv1.NewChannelServiceClient(c.admin).ListChannels,
		&adminv1.ListChannelsRequest{Vhost: vhost, Connection: connection}, (*adminv1.ListChannelsResponse).GetChannels)
}

func channelName(ch *adminv1.Channel) string { return nameChannel(ch.GetConnection(), ch.GetNumber()) }

func nameChannel(connection string, number uint32) string {
	return connection + " (" + strconv.Itoa(int(number)) + ")"
}

// peerOf returns the address of the client from the name of its connection.
func peerOf(connection string) (host string, port int) {
	peer, _, _ := strings.Cut(connection, " -> ")
	return ports.Split(peer)
}

func (c *call) showChannel(ch *adminv1.Channel, only *columns) *object {
	o := newObject(only, 22)
	o.add("acks_uncommitted", 0)
	o.add("confirm", ch.GetConfirms())
	host, port := peerOf(ch.GetConnection())
	o.add("connection_details", obj("name", ch.GetConnection(), "peer_host", host, "peer_port", port))
	o.add("consumer_count", ch.GetConsumers())
	if ch.GetRates() == nil {
		o.add("idle_since", ch.GetIdleSince().AsTime().UTC().Format(utcMillis))
	}
	o.add("global_prefetch_count", ch.GetGlobalPrefetch())
	c.addStats(o, traffic{n: ch.GetMessages(), rates: ch.GetRates()}, false)
	o.add("messages_unacknowledged", ch.GetMessagesUnacknowledged())
	o.add("messages_uncommitted", ch.GetMessagesUncommitted())
	o.add("messages_unconfirmed", ch.GetMessagesUnconfirmed())
	o.add("name", channelName(ch))
	o.add("node", ch.GetNode())
	o.add("number", ch.GetNumber())
	o.add("prefetch_count", ch.GetPrefetch())
	o.add("state", "running")
	o.add("transactional", ch.GetTransactional())
	o.add("user", ch.GetUser())
	o.add("user_who_performed_action", ch.GetUser())
	o.add("vhost", ch.GetVhost())
	return o
}

func getChannel(c *call) (any, error) {
	connection, _, _ := strings.Cut(c.params["name"], " (")
	all, err := c.channels("", connection)
	if err != nil {
		return nil, err
	}
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	for _, ch := range all {
		if channelName(ch) != c.params["name"] {
			continue
		}
		o := c.showChannel(ch, only)
		if only.has("consumer_details") {
			consumers, err := c.consumersOf(ch)
			if err != nil {
				return nil, err
			}
			o.add("consumer_details", c.showConsumers(consumers))
		}
		o.add("deliveries", []any{})
		o.add("publishes", []any{})
		return o, nil
	}
	return nil, errNotFound
}
