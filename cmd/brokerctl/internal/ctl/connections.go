package ctl

import (
	"cmp"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ConnectionsCommand = noun("connections", "connection", "Client connections", connectionsList, connectionsShow, connectionsLinks, connectionsClose)

var ConnectionColumns = append(output.Columns[*adminv1.Connection]{
	{Name: "name", Get: func(x *adminv1.Connection) any { return x.GetName() }},
	{Name: "client_name", Get: func(x *adminv1.Connection) any { return x.GetClientName() }},
	{Name: "vhost", Get: func(x *adminv1.Connection) any { return x.GetVhost() }},
	{Name: "user", Get: func(x *adminv1.Connection) any { return x.GetUser() }},
	{Name: "state", Get: func(x *adminv1.Connection) any { return Enum(x.GetState().String(), "CONNECTION_STATE_") }},
	{Name: "channels", Get: func(x *adminv1.Connection) any { return x.GetChannels() }},
	{Name: "tls", Get: func(x *adminv1.Connection) any { return x.GetTls() }},
	{Name: "receive_rate", Get: func(x *adminv1.Connection) any { return Rounded(x.GetReceiveRate()) }},
	{Name: "send_rate", Get: func(x *adminv1.Connection) any { return Rounded(x.GetSendRate()) }},
	{Name: "node", Get: func(x *adminv1.Connection) any { return x.GetNode() }, Extra: true},
	{Name: "protocol", Get: func(x *adminv1.Connection) any { return cmp.Or(x.GetProtocol(), "AMQP 0-9-1") }, Extra: true},
	{Name: "held_by", Get: func(x *adminv1.Connection) any { return x.GetHeldBy() }, Extra: true},
	{Name: "container_id", Get: func(x *adminv1.Connection) any { return x.GetContainerId() }, Extra: true},
	{Name: "peer_address", Get: func(x *adminv1.Connection) any { return x.GetPeerAddress() }, Extra: true},
	{Name: "local_address", Get: func(x *adminv1.Connection) any { return x.GetLocalAddress() }, Extra: true},
	{Name: "connected", Get: func(x *adminv1.Connection) any { return moment(x.GetConnected()) }, Extra: true},
	{Name: "mechanism", Get: func(x *adminv1.Connection) any { return x.GetMechanism() }, Extra: true},
	{Name: "auth_backend", Get: func(x *adminv1.Connection) any { return cmp.Or(x.GetAuthBackend(), "internal") }, Extra: true},
	{Name: "auth_expires", Get: func(x *adminv1.Connection) any { return moment(x.GetAuthExpires()) }, Extra: true},
	{Name: "heartbeat", Get: func(x *adminv1.Connection) any { return x.GetHeartbeatSeconds() }, Extra: true},
	{Name: "frame_max", Get: func(x *adminv1.Connection) any { return x.GetFrameMax() }, Extra: true},
	{Name: "channel_max", Get: func(x *adminv1.Connection) any { return x.GetChannelMax() }, Extra: true},
	{Name: "received_bytes", Get: func(x *adminv1.Connection) any { return x.GetReceivedBytes() }, Extra: true},
	{Name: "sent_bytes", Get: func(x *adminv1.Connection) any { return x.GetSentBytes() }, Extra: true},
	{Name: "client_properties", Get: func(x *adminv1.Connection) any { return client.PlainTable(x.GetClientProperties()) }, Extra: true},
	{Name: "messages", Get: func(x *adminv1.Connection) any { return countsObject(x.GetMessages()) }, Extra: true},
}, messageRates[*adminv1.Connection]()...)

// Rounded rounds a rate to one decimal place.
func Rounded(f float64) float64 { return float64(int64(f*10+0.5)) / 10 }

func countsObject(m *adminv1.MessageCounts) output.Object {
	return output.Object{
		{Name: "published", Value: m.GetPublished()},
		{Name: "confirmed", Value: m.GetConfirmed()},
		{Name: "returned", Value: m.GetReturned()},
		{Name: "dropped", Value: m.GetDropped()},
		{Name: "delivered", Value: m.GetDelivered()},
		{Name: "got", Value: m.GetGot()},
		{Name: "acknowledged", Value: m.GetAcknowledged()},
		{Name: "rejected", Value: m.GetRejected()},
	}
}

func (c *Call) connections() adminv1.ConnectionServiceClient {
	return adminv1.NewConnectionServiceClient(c.conn)
}

func (c *Call) ConnectionPages(request *adminv1.ListConnectionsRequest) Fetcher[*adminv1.Connection] {
	return pages(c, c.connections().ListConnections, request, (*adminv1.ListConnectionsResponse).GetConnections)
}

var connectionsList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List connections of all virtual hosts, or of one with --vhost",
	Columns: ConnectionColumns.Names(),
	Example: "brokerctl connections list\nbrokerctl connections list --of-user guest --columns name,user,state,connected",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.String("of-user", "", "only those of this user")
	},
	Run: func(c *Call) error {
		return List(c, ConnectionColumns, c.ConnectionPages(&adminv1.ListConnectionsRequest{Vhost: c.ChosenVHost(),
			User: c.Text("of-user"), NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	},
}

var connectionsShow = Verb{
	Use: "show NAME", Short: "Show a connection",
	Example: "brokerctl connections show CONNECTION",
	Subject: "connection", Args: AtMost(1, "one name"), Complete: completeConnections,
	Run: func(c *Call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := c.connections().GetConnection(c.Ctx, &adminv1.GetConnectionRequest{Name: c.name})
			return ConnectionColumns.Object(r.GetConnection()), err
		})
	},
}

var connectionsClose = Verb{
	Use: "close NAME", Short: "Close a connection, or all of a user or virtual host",
	Long: "close closes connections with 320 (CONNECTION_FORCED) and a reason. Without a name, --of-user, --vhost or --all say which.",
	Example: "brokerctl connections close CONNECTION --reason 'please update' --yes\n" +
		"brokerctl connections close --of-user app --yes\n" +
		"brokerctl connections close --all --reason maintenance --yes",
	Subject: "connection", Optional: true, Args: AtMost(1, "one name"), Complete: completeConnections,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("reason", "", "reason sent to the client")
		fs.String("of-user", "", "only the connections of this user")
		fs.Bool("all", false, "all connections")
	},
	Run: func(c *Call) error {
		r := &adminv1.CloseConnectionsRequest{User: c.Text("of-user"), Reason: c.Text("reason"), All: c.Bool("all")}
		if c.name == "" || c.Changed("vhost") { // one connection is no reason to speak of all virtual hosts
			r.Vhost = c.ChosenVHost()
		}
		several := r.Vhost != "" || r.User != "" || r.All
		switch {
		case c.name == "" && !several:
			return Usagef("name the connection, or say which with --of-user, --vhost or --all")
		case c.name != "" && several:
			return Usagef("the connection %q and --of-user, --vhost or --all are both given; use one", c.name)
		case r.All && (r.Vhost != "" || r.User != ""):
			return Usagef("--all and --of-user or --vhost are both given; use one")
		case c.name != "":
			return c.closeOne(c.name, r.Reason)
		}
		if err := c.confirm("Close these connections"); err != nil {
			return err
		}
		closed, err := c.CloseConnections(r)
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "closed", Value: closed}}, "closed %d connections", closed)
	},
}

func (c *Call) closeOne(name, reason string) error {
	if err := c.confirm("Close connection %q", name); err != nil {
		return err
	}
	if err := c.CloseConnection(name, reason); err != nil {
		return err
	}
	return c.done(output.Object{{Name: "closed", Value: 1}}, "closed connection %q", name)
}

func (c *Call) CloseConnection(name, reason string) error {
	_, err := c.connections().CloseConnection(c.Ctx, &adminv1.CloseConnectionRequest{Name: name, Reason: reason})
	return err
}

// CloseConnections closes what the request says and warns of nodes that did not answer.
func (c *Call) CloseConnections(r *adminv1.CloseConnectionsRequest) (closed uint64, _ error) {
	done, err := c.connections().CloseConnections(c.Ctx, r)
	if err != nil {
		return 0, err
	}
	if nodes := done.GetUnreachableNodes(); len(nodes) > 0 {
		c.WarnUnreachable(nodes)
		return done.GetClosed(), client.Problemf(client.ExitTemporary, "closed %d connections, but those to nodes that did not answer are open", done.GetClosed())
	}
	return done.GetClosed(), nil
}
