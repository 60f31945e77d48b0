package api

import (
	"cmp"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// streamConnections returns the connections of the stream protocol that the path selects and the
// caller may see.
func (c *call) streamConnections() ([]*adminv1.Connection, error) {
	name := c.params["connection"]
	all, err := paging.All(c.ctx(), adminv1.NewConnectionServiceClient(c.admin).ListConnections,
		&adminv1.ListConnectionsRequest{Vhost: c.params["vhost"], NamePrefix: name, StreamsOnly: true}, (*adminv1.ListConnectionsResponse).GetConnections)
	if err != nil || name == "" {
		return all, err
	}
	if i := slices.IndexFunc(all, func(n *adminv1.Connection) bool { return n.GetName() == name }); i >= 0 {
		return all[i : i+1], nil
	}
	return nil, errNotFound
}

func listStreamConnections(c *call) (any, error) {
	return answerList(c, list[*adminv1.Connection]{all: c.streamConnections, name: (*adminv1.Connection).GetName, show: c.showConnection})
}

func getStreamConnection(c *call) (any, error) {
	found, err := c.streamConnections()
	if len(found) == 0 {
		return nil, cmp.Or[error](err, errNotFound)
	}
	return c.showConnection(found[0], nil), nil
}

func deleteStreamConnection(c *call) (any, error) {
	if _, err := getStreamConnection(c); err != nil {
		return nil, err
	}
	c.params["name"] = c.params["connection"]
	return deleteConnection(c)
}

// answerStreamUsers lists the publishers or the subscriptions that the path selects. show adds the
// fields in which they differ.
func answerStreamUsers[T interface{ GetStream() string }](c *call, of func(*adminv1.Connection) []T, show func(*object, T)) (any, error) {
	type row struct {
		on   *adminv1.Connection
		item T
	}
	return answerList(c, list[row]{
		all: func() (rows []row, _ error) {
			connections, err := c.streamConnections()
			for _, n := range connections {
				for _, item := range of(n) {
					if stream := c.params["queue"]; stream == "" || stream == item.GetStream() {
						rows = append(rows, row{n, item})
					}
				}
			}
			return rows, err
		},
		show: func(r row, only *columns) *object {
			o := newObject(only, 10)
			host, port := ports.Split(r.on.GetPeerAddress())
			o.add("connection_details", obj("name", r.on.GetName(), "node", r.on.GetNode(), "peer_host", host, "peer_port", port, "user", r.on.GetUser()))
			o.add("queue", obj("name", r.item.GetStream(), "vhost", r.on.GetVhost()))
			show(o, r.item)
			return o
		},
	})
}

func listStreamPublishers(c *call) (any, error) {
	return answerStreamUsers(c, (*adminv1.Connection).GetPublishers, func(o *object, p *adminv1.ConnectionPublisher) {
		o.add("publisher_id", p.GetId())
		o.add("reference", p.GetReference())
		o.add("published", p.GetPublished())
		o.add("confirmed", p.GetConfirmed())
		o.add("errored", p.GetRefused())
	})
}

func listStreamConsumers(c *call) (any, error) {
	return answerStreamUsers(c, (*adminv1.Connection).GetSubscriptions, func(o *object, s *adminv1.ConnectionSubscription) {
		o.add("subscription_id", s.GetId())
		active, status := admin.ActivityOf(s)
		o.add("active", active)
		o.add("activity_status", status)
		o.add("credits", s.GetCredits())
		o.add("consumed", s.GetDelivered())
		o.add("offset", max(1, s.GetNextOffset())-1)
		if s.Lag != nil {
			o.add("offset_lag", s.GetLag())
		}
		properties := obj()
		for _, name := range slices.Sorted(maps.Keys(s.GetProperties())) {
			properties.add(name, s.GetProperties()[name])
		}
		o.add("properties", properties)
	})
}
