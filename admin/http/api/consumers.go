package api

import (
	"slices"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func listConsumers(c *call) (any, error) {
	return answerList(c, list[*adminv1.Consumer]{
		all: func() (all []*adminv1.Consumer, err error) {
			for vhost := range c.scopes() {
				some, err := c.consumers(vhost, "")
				if err != nil {
					return nil, err
				}
				all = append(all, some...)
			}
			if !c.isMonitor() {
				return c.ownConsumers(all)
			}
			return all, nil
		},
		show: showConsumer,
	})
}

// ownConsumers keeps the consumers on the user's own connections. A consumer's user name does not
// decide that, because another backend may have a user of the same name.
func (c *call) ownConsumers(all []*adminv1.Consumer) ([]*adminv1.Consumer, error) {
	connections, err := c.connections(c.params["vhost"], "")
	own := make(map[[2]string]bool)
	for _, n := range connections {
		own[[2]string{n.GetNode(), n.GetName()}] = true
	}
	return slices.DeleteFunc(all, func(k *adminv1.Consumer) bool { return !own[[2]string{k.GetNode(), k.GetConnection()}] }), err
}

// consumers returns the consumers in a virtual host, of one queue if it is not empty.
func (c *call) consumers(vhost, queue string) ([]*adminv1.Consumer, error) {
	return c.findConsumers(&adminv1.ListConsumersRequest{Vhost: vhost, Queue: queue})
}

func (c *call) consumersOf(ch *adminv1.Channel) ([]*adminv1.Consumer, error) {
	all, err := c.findConsumers(&adminv1.ListConsumersRequest{Vhost: ch.GetVhost(), Connection: ch.GetConnection()})
	return slices.DeleteFunc(all, func(k *adminv1.Consumer) bool { return k.GetChannel() != ch.GetNumber() }), err
}

func (c *call) findConsumers(r *adminv1.ListConsumersRequest) ([]*adminv1.Consumer, error) {
	return paging.All(c.ctx(), adminv1.NewConsumerServiceClient(c.api.observer).ListConsumers, r, (*adminv1.ListConsumersResponse).GetConsumers)
}

func (c *call) showConsumers(consumers []*adminv1.Consumer) []*object {
	list := make([]*object, len(consumers))
	for i, k := range consumers {
		list[i] = showConsumer(k, nil)
	}
	return list
}

func showConsumer(k *adminv1.Consumer, only *columns) *object {
	o := newObject(only, 10)
	o.add("ack_required", k.GetAckRequired())
	active, status := admin.ActivityOf(k)
	o.add("active", active)
	o.add("activity_status", status)
	if only.has("arguments") {
		o.add("arguments", shown(k.GetArguments()))
	}
	host, port := peerOf(k.GetConnection())
	o.add("channel_details", obj("connection_name", k.GetConnection(), "name", nameChannel(k.GetConnection(), k.GetChannel()), "node", k.GetNode(),
		"number", k.GetChannel(), "peer_host", host, "peer_port", port, "user", k.GetUser()))
	if name := k.GetClientName(); name != "" {
		o.add("user_provided_name", name) // of the connection
	}
	o.add("consumer_tag", k.GetTag())
	o.add("consumer_timeout", k.GetTimeoutMs())
	if k.GetAckLeaseMs() > 0 || k.GetExpiredLeases() > 0 {
		o.add("ack_lease", k.GetAckLeaseMs())
		o.add("expired_leases", k.GetExpiredLeases())
	}
	if k.AckTimeMs != nil {
		o.add("ack_time_ms", k.GetAckTimeMs())
	}
	if ms := k.GetOldestUnacknowledgedMs(); ms > 0 {
		o.add("oldest_unacknowledged_ms", ms)
	}
	o.add("exclusive", k.GetExclusive())
	o.add("prefetch_count", k.GetPrefetch())
	o.add("queue", obj("name", k.GetQueue(), "vhost", k.GetVhost()))
	return o
}
