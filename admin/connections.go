package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// connectionService implements adminv1.ConnectionServiceServer.
type connectionService struct {
	adminv1.UnsafeConnectionServiceServer
	broker *cluster.Broker
	amqp   *frontend.Server
	meter  *rates.Meter
	peers  *peers
}

// ownUser returns "" if the caller has the tag need, or else the user that it is limited to.
func ownUser(ctx context.Context, need tag) string {
	if c := callerOf(ctx); !c.has(need) {
		return c.user.Name
	}
	return ""
}

// wantedConnections returns a filter for this node's connections by vhost and user name; an empty
// value matches all. A caller without the tag need is also limited to the connections of its own
// identity, and the returned context passes that limit on to other nodes.
func wantedConnections(ctx context.Context, broker *cluster.Broker, need tag, vhost, user string) (context.Context, func(frontend.Connection) bool) {
	var own map[uint64]bool
	if c := callerOf(ctx); c.ownOnly || !c.has(need) {
		own = broker.ConnectionsOf(&c.user)
		ctx = metadata.AppendToOutgoingContext(ctx, ownerHeader, c.user.Namespace())
	}
	return ctx, func(c frontend.Connection) bool {
		return (vhost == "" || c.VHost == vhost) && (user == "" || c.User == user) && (own == nil || own[c.ID])
	}
}

// askFor combines the requested user with ownUser. any is false if they exclude each other.
func askFor(user, own string) (ask string, any bool) {
	if own == "" {
		return user, true
	}
	return own, user == "" || user == own
}

func (svc *connectionService) ListConnections(ctx context.Context, r *adminv1.ListConnectionsRequest) (*adminv1.ListConnectionsResponse, error) {
	p, o, f, err := readOrderedList(r, connectionColumns)
	if err != nil {
		return nil, err
	}
	user, any := askFor(r.GetUser(), ownUser(ctx, monitoring))
	if !any {
		return &adminv1.ListConnectionsResponse{}, nil
	}
	ctx, match := wantedConnections(ctx, svc.broker, monitoring, r.GetVhost(), user)
	all := svc.amqp.OpenConnections(func(c frontend.Connection) bool {
		if r.GetStreamsOnly() && c.Protocol.Label != frontend.StreamLabel {
			return false
		}
		return match(c) && (f.match(c.Title()) || f.expr != nil && f.prefix == "" && f.match(c.Name))
	})
	out := &adminv1.ListConnectionsResponse{}
	readers, node := streamReaders{}, ownName(svc.broker)
	l := openList[frontend.OpenConnection, *adminv1.Connection]{
		key:    func(c *frontend.OpenConnection) string { return keyOf(c.Title) },
		sketch: func(c *frontend.OpenConnection) *adminv1.Connection { return sketchConnection(node, c) },
		show: func(c *frontend.OpenConnection) *adminv1.Connection {
			st := c.Status()
			shown := connectionOf(svc.broker, svc.meter, &st)
			if r.GetStreamsOnly() {
				readers.describe(shown, c)
			}
			return shown
		},
	}
	lone := r.GetLocalOnly() || len(svc.peers.conns()) == 0
	out.Connections, out.NextPageToken, out.TotalSize = l.page(all, p, o, lone)
	readers.addLag(ctx)
	if lone {
		return out, f.err
	}
	if err := shallow(p, o); err != nil {
		return nil, err
	}
	in := &adminv1.ListConnectionsRequest{PageSize: uint32(p.size + o.offset), PageToken: r.GetPageToken(), Vhost: r.GetVhost(), User: user,
		NamePrefix: r.GetNamePrefix(), NameRegex: r.GetNameRegex(), LocalOnly: true, OrderBy: r.GetOrderBy(), Descending: r.GetDescending(),
		StreamsOnly: r.GetStreamsOnly()}
	answers, unreachable := askPeers(ctx, svc.peers, adminv1.NewConnectionServiceClient, adminv1.ConnectionServiceClient.ListConnections,
		in, grpc.MaxCallRecvMsgSize(maxAnswer))
	out.UnreachableNodes = unreachable
	if r.GetStreamsOnly() {
		answers = slices.DeleteFunc(answers, knowsNoStreams)
	}
	key := func(c *adminv1.Connection) string { return keyOf(c.GetName()) }
	out.Connections, out.NextPageToken, out.TotalSize = mergeAnswers(p, o, key, (*adminv1.ListConnectionsResponse).GetConnections, out, answers)
	return out, f.err
}

// sketchConnection fills in only the fields that connections can be ordered by.
func sketchConnection(node string, c *frontend.OpenConnection) *adminv1.Connection {
	st := c.Status()
	return &adminv1.Connection{Node: node, Vhost: text(st.VHost), User: text(st.User), Channels: uint32(max(st.Channels, 0)), Connected: timestamppb.New(st.Since),
		ReceivedBytes: st.Received, SentBytes: st.Sent, ReceiveRate: st.ReceiveRate, SendRate: st.SendRate, State: connectionStates[st.State],
		Tls: st.TLSVersion != "", Mechanism: st.Mechanism, ClientName: text(st.Name), PeerAddress: st.Peer, ChannelMax: uint32(st.ChannelMax),
		FrameMax: st.FrameMax, HeartbeatSeconds: uint32(st.Heartbeat / time.Second), Protocol: st.Protocol.Title}
}

var connectionStates = map[frontend.ConnectionState]adminv1.ConnectionState{
	frontend.ConnectionRunning: adminv1.ConnectionState_CONNECTION_STATE_RUNNING,
	frontend.ConnectionFlow:    adminv1.ConnectionState_CONNECTION_STATE_FLOW,
	frontend.ConnectionBlocked: adminv1.ConnectionState_CONNECTION_STATE_BLOCKED,
}

func connectionOf(broker *cluster.Broker, meter *rates.Meter, c *frontend.ConnectionStatus) *adminv1.Connection {
	perSecond, _ := meter.Look(c.ID, 0, c.Since, &c.Counts)
	return &adminv1.Connection{
		Name: text(c.Title()), Node: ownName(broker), Id: c.ID, Vhost: text(c.VHost), User: text(c.User), PeerAddress: c.Peer,
		LocalAddress: c.Local, State: connectionStates[c.State], Channels: uint32(max(c.Channels, 0)), Connected: timestamppb.New(c.Since),
		ClientProperties: fieldsOf(c.ClientProperties()), ClientName: text(c.Name), Mechanism: text(c.Mechanism), Tls: c.TLSVersion != "",
		HeartbeatSeconds: uint32(c.Heartbeat / time.Second), FrameMax: c.FrameMax, ChannelMax: uint32(c.ChannelMax),
		ReceivedBytes: c.Received, SentBytes: c.Sent, ReceiveRate: c.ReceiveRate, SendRate: c.SendRate, Messages: rates.Message(c.Counts),
		Reads: c.Reads, Writes: c.Writes, Rates: perSecond, Protocol: c.Protocol.Title, ProtocolTerm: c.Protocol.Term,
		ContainerId: c.ContainerID, HeldBy: text(c.HeldBy), AuthBackend: c.Backend, AuthExpires: expiryOf(c.Expires), TlsDetails: c.TLS.Details(),
	}
}

// errNoConnection is also returned for a connection that the caller may not see.
func errNoConnection(name string) error {
	return status.Errorf(codes.NotFound, "no connection '%s'", name)
}

func (svc *connectionService) GetConnection(ctx context.Context, r *adminv1.GetConnectionRequest) (*adminv1.GetConnectionResponse, error) {
	own := ownUser(ctx, monitoring)
	ctx, match := wantedConnections(ctx, svc.broker, monitoring, "", own)
	list := svc.amqp.OpenConnections(func(c frontend.Connection) bool {
		return match(c) && text(c.Title()) == r.GetName()
	})
	if len(list) > 0 {
		st := list[0].Status()
		shown := connectionOf(svc.broker, svc.meter, &st)
		shown.Sessions = sessionsOf(&list[0])
		return &adminv1.GetConnectionResponse{Connection: shown}, nil
	}
	if r.GetLocalOnly() {
		return nil, errNoConnection(r.GetName())
	}
	answers, unreachable := gather(ctx, svc.peers, func(ctx context.Context, conn grpc.ClientConnInterface) (*adminv1.GetConnectionResponse, error) {
		out, err := adminv1.NewConnectionServiceClient(conn).GetConnection(ctx, &adminv1.GetConnectionRequest{Name: r.GetName(), LocalOnly: true})
		return out, foundElsewhere(err)
	})
	for _, one := range answers {
		if c := one.GetConnection(); c != nil && (own == "" || c.GetUser() == own) {
			return one, nil
		}
	}
	return nil, elsewhere(errNoConnection(r.GetName()), unreachable)
}

// foundElsewhere treats NOT_FOUND as a valid answer: the connection is not on that node.
func foundElsewhere(err error) error {
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}

// elsewhere turns notFound into UNAVAILABLE if some nodes did not answer.
func elsewhere(notFound error, unreachable []string) error {
	if len(unreachable) == 0 {
		return notFound
	}
	return status.Errorf(codes.Unavailable, "%s on the nodes that answered; %v did not", status.Convert(notFound).Message(), unreachable)
}

func reasonOf(reason string) (string, error) {
	const most = 200
	if len(reason) > most {
		return "", violation("reason", "got %d bytes, want at most %d", len(reason), most)
	}
	return cmp.Or(reason, "closed by the administrator"), nil
}

func (svc *connectionService) CloseConnection(ctx context.Context, r *adminv1.CloseConnectionRequest) (*adminv1.CloseConnectionResponse, error) {
	reason, err := reasonOf(r.GetReason())
	if err != nil {
		return nil, err
	}
	if own := ownUser(ctx, administrator); own != "" {
		// Check the owner before another node is asked to close the connection.
		c, err := svc.GetConnection(ctx, &adminv1.GetConnectionRequest{Name: r.GetName()})
		if err != nil {
			return nil, err
		}
		if c.GetConnection().GetUser() != own {
			return nil, status.Errorf(codes.PermissionDenied, "user '%s' needs the tag %s to close connections of other users", own, administrator)
		}
	}
	ctx, match := wantedConnections(ctx, svc.broker, administrator, "", "")
	if svc.amqp.CloseConnections(errors.New(reason), func(c frontend.Connection) bool { return match(c) && text(c.Title()) == r.GetName() }) > 0 {
		return &adminv1.CloseConnectionResponse{}, nil
	}
	if r.GetLocalOnly() {
		return nil, errNoConnection(r.GetName())
	}
	answers, unreachable := gather(ctx, svc.peers, func(ctx context.Context, conn grpc.ClientConnInterface) (bool, error) {
		_, err := adminv1.NewConnectionServiceClient(conn).CloseConnection(ctx, &adminv1.CloseConnectionRequest{Name: r.GetName(), Reason: reason, LocalOnly: true})
		return err == nil, foundElsewhere(err)
	})
	if slices.Contains(answers, true) {
		return &adminv1.CloseConnectionResponse{}, nil
	}
	return nil, elsewhere(errNoConnection(r.GetName()), unreachable)
}

// CloseConnections closes only the caller's own connections, unless it is an administrator.
func (svc *connectionService) CloseConnections(ctx context.Context, r *adminv1.CloseConnectionsRequest) (*adminv1.CloseConnectionsResponse, error) {
	reason, err := reasonOf(r.GetReason())
	if err != nil {
		return nil, err
	}
	if r.GetVhost() == "" && r.GetUser() == "" && !r.GetAll() {
		return nil, violation("all", "want true to close the connections of all virtual hosts and users, or else a vhost or a user")
	}
	user, any := askFor(r.GetUser(), ownUser(ctx, administrator))
	if !any {
		return nil, status.Errorf(codes.PermissionDenied, "the tag %s is needed to close connections of other users", administrator)
	}
	out := &adminv1.CloseConnectionsResponse{}
	ctx, match := wantedConnections(ctx, svc.broker, administrator, r.GetVhost(), user)
	out.Closed = uint64(svc.amqp.CloseConnections(errors.New(reason), match))
	if r.GetLocalOnly() {
		return out, nil
	}
	answers, unreachable := askPeers(ctx, svc.peers, adminv1.NewConnectionServiceClient, adminv1.ConnectionServiceClient.CloseConnections,
		&adminv1.CloseConnectionsRequest{Vhost: r.GetVhost(), User: user,
			Reason: reason, All: r.GetAll(), LocalOnly: true})
	for _, one := range answers {
		out.Closed += one.GetClosed()
	}
	out.UnreachableNodes = unreachable
	return out, nil
}

// ProtocolOf returns the name of a connection's protocol. Older nodes send none and speak only one.
func ProtocolOf(c *adminv1.Connection) string { return cmp.Or(c.GetProtocol(), "AMQP 0-9-1") }
