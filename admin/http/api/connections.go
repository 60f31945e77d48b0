package api

import (
	"cmp"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// listConnections lists all connections for monitors, and the user's own for others.
func listConnections(c *call) (any, error) { return answerConnections(c, "", c.params["user"], true) }

// listVHostConnections has no pages in RabbitMQ either.
func listVHostConnections(c *call) (any, error) {
	return answerConnections(c, c.params["vhost"], "", false)
}

// connections returns the connections that the caller may see. An empty vhost or user matches all.
func (c *call) connections(vhost, user string) ([]*adminv1.Connection, error) {
	return paging.All(c.ctx(), adminv1.NewConnectionServiceClient(c.admin).ListConnections,
		&adminv1.ListConnectionsRequest{Vhost: vhost, User: user}, (*adminv1.ListConnectionsResponse).GetConnections)
}

func answerConnections(c *call, vhost, user string, paged bool) (any, error) {
	l := list[*adminv1.Connection]{
		all:  func() ([]*adminv1.Connection, error) { return c.connections(vhost, user) },
		show: c.showConnection,
	}
	if paged {
		l.name = (*adminv1.Connection).GetName
		l.orders, l.named = admin.OrdersConnections, true
		list := func(s selection) (*adminv1.ListConnectionsResponse, error) {
			return adminv1.NewConnectionServiceClient(c.admin).ListConnections(c.ctx(), &adminv1.ListConnectionsRequest{PageSize: uint32(s.size),
				Offset: uint32(s.skip), Vhost: vhost, User: user, NameRegex: s.expr, OrderBy: s.by, Descending: s.descending})
		}
		l.part = func(s selection) ([]*adminv1.Connection, int, error) {
			r, err := list(s)
			return r.GetConnections(), int(r.GetTotalSize()), err
		}
		l.total = func() (int, error) {
			r, err := list(selection{size: 1})
			return int(r.GetTotalSize()), err
		}
	}
	return answerList(c, l)
}

var connectionStates = map[adminv1.ConnectionState]string{
	adminv1.ConnectionState_CONNECTION_STATE_STARTING: "starting",
	adminv1.ConnectionState_CONNECTION_STATE_RUNNING:  "running",
	adminv1.ConnectionState_CONNECTION_STATE_FLOW:     "flow",
	adminv1.ConnectionState_CONNECTION_STATE_BLOCKED:  "blocked",
	adminv1.ConnectionState_CONNECTION_STATE_CLOSING:  "closing",
}

func (c *call) showConnection(n *adminv1.Connection, only *columns) *object {
	o := newObject(only, 40)
	if backend := n.GetAuthBackend(); backend != "" && backend != auth.Internal {
		o.add("auth_backend", backend)
	}
	if t := n.GetAuthExpires(); t != nil {
		o.add("auth_expires_at", t.AsTime().UnixMilli())
	}
	o.add("auth_mechanism", n.GetMechanism())
	o.add("channel_max", n.GetChannelMax())
	o.add("channels", n.GetChannels())
	if only.has("client_properties") {
		o.add("client_properties", shown(n.GetClientProperties()))
	}
	o.add("connected_at", n.GetConnected().AsTime().UnixMilli())
	if n.GetHeldBy() != "" {
		o.add("held_by", n.GetHeldBy())
	}
	if n.GetContainerId() != "" {
		o.add("container_id", n.GetContainerId())
	}
	o.add("frame_max", n.GetFrameMax())
	host, port := ports.Split(n.GetLocalAddress())
	o.add("host", host)
	o.add("name", n.GetName())
	o.add("node", n.GetNode())
	peer, peerPort := ports.Split(n.GetPeerAddress())
	o.add("peer_host", peer)
	o.add("peer_port", peerPort)
	o.add("port", port)
	o.add("protocol", admin.ProtocolOf(n))
	o.add("recv_cnt", n.GetReads())
	o.add("send_cnt", n.GetWrites())
	o.add("recv_oct", n.GetReceivedBytes())
	o.add("recv_oct_details", obj("rate", n.GetReceiveRate()))
	o.add("send_oct", n.GetSentBytes())
	o.add("send_oct_details", obj("rate", n.GetSendRate()))
	o.add("send_pend", 0)
	o.add("ssl", n.GetTls())
	blank := c.params["name"] != "" && c.likeRabbitMQ() // RabbitMQ has null only in lists
	for _, name := range transport.TLSDetails {
		if value, ok := n.GetTlsDetails()[name]; ok || blank {
			o.add(name, value)
		} else {
			o.add(name, nil)
		}
	}
	o.add("state", connectionStates[n.GetState()])
	o.add("timeout", n.GetHeartbeatSeconds())
	o.add("type", "network")
	o.add("user", n.GetUser())
	if n.GetClientName() != "" {
		o.add("user_provided_name", n.GetClientName())
	}
	o.add("user_who_performed_action", n.GetUser())
	o.add("vhost", n.GetVhost())
	return o
}

// getConnection ignores columns, as RabbitMQ does.
func getConnection(c *call) (any, error) {
	r, err := adminv1.NewConnectionServiceClient(c.admin).GetConnection(c.ctx(), &adminv1.GetConnectionRequest{Name: c.params["name"]})
	if err != nil {
		return nil, err
	}
	return c.showConnection(r.GetConnection(), nil), nil
}

// reason returns the text for a client whose connection is closed.
func (c *call) reason() string {
	return cmp.Or(c.r.Header.Get("X-Reason"), "Closed via management plugin")
}

func deleteConnection(c *call) (any, error) {
	_, err := adminv1.NewConnectionServiceClient(c.admin).CloseConnection(c.ctx(), &adminv1.CloseConnectionRequest{Name: c.params["name"], Reason: c.reason()})
	return nil, err
}

func deleteUserConnections(c *call) (any, error) {
	_, err := adminv1.NewConnectionServiceClient(c.admin).CloseConnections(c.ctx(), &adminv1.CloseConnectionsRequest{User: c.params["user"], Reason: c.reason()})
	return nil, err
}
