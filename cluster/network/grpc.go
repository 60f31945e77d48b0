package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The flow-control windows allow 16 messages of 64 KiB in flight per stream, and 64 per connection.
const (
	maxMessage   = 64 << 20 // bytes of one message, unless a call sets another limit
	streamWindow = 1 << 20
	connWindow   = 4 << 20
	ioBuffer     = 128 << 10
	maxStreams   = 1 << 14 // concurrent streams per connection
)

const (
	beatEvery   = time.Second // ping interval; doubled while the node answers
	beatsMissed = 4           // pings without any inbound byte before the link is closed
	backoffMax  = time.Second
)

// newServer returns the gRPC server for other nodes. It drops an unresponsive client after 5 s.
func newServer() *grpc.Server {
	s := grpc.NewServer(
		grpc.Creds(doneHandshake{}),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxSendMsgSize(maxMessage),
		grpc.InitialWindowSize(streamWindow), grpc.InitialConnWindowSize(connWindow),
		grpc.ReadBufferSize(ioBuffer), grpc.WriteBufferSize(ioBuffer),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 3 * time.Second, Timeout: 2 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.WaitForHandlers(true),
	)
	s.RegisterService(&pulse, nil)
	return s
}

// pulse is the ping service. gRPC's own client pings are at least 10 s apart, which is too slow.
var pulse = grpc.ServiceDesc{
	ServiceName: "brokerd.network.v1.Pulse",
	Methods: []grpc.MethodDesc{{
		MethodName: "Beat",
		Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			return &emptypb.Empty{}, decode(&emptypb.Empty{})
		},
	}},
}

const beatMethod = "/brokerd.network.v1.Pulse/Beat"

// grpcListener gives the accepted connections to the server.
type grpcListener struct{ n *Network }

// Accept implements net.Listener.
func (l grpcListener) Accept() (net.Conn, error) { return l.n.grpcIn.take() }

// Close implements net.Listener; the server calls it when it stops.
func (l grpcListener) Close() error {
	l.n.grpcClosed.Do(func() { close(l.n.grpcIn.done) })
	return nil
}

// Addr implements net.Listener.
func (l grpcListener) Addr() net.Addr { return l.n.listener.Addr() }

// doneHandshake provides gRPC credentials for connections that are already authenticated.
type doneHandshake struct{}

// authInfo carries the peer's identity.
type authInfo struct {
	credentials.CommonAuthInfo
	id Identity
}

// AuthType implements credentials.AuthInfo.
func (authInfo) AuthType() string { return "brokerd" }

// ServerHandshake implements credentials.TransportCredentials.
func (doneHandshake) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	e, ok := c.(*conn)
	if !ok {
		return nil, nil, fmt.Errorf("%w: a connection without", ErrHandshake)
	}
	level := credentials.NoSecurity
	if e.secure {
		level = credentials.PrivacyAndIntegrity
	}
	return direct(e), authInfo{credentials.CommonAuthInfo{SecurityLevel: level}, e.peer}, nil
}

// ClientHandshake implements credentials.TransportCredentials.
func (h doneHandshake) ClientHandshake(_ context.Context, _ string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return h.ServerHandshake(c)
}

// Info implements credentials.TransportCredentials.
func (doneHandshake) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "brokerd"}
}

// Clone implements credentials.TransportCredentials.
func (h doneHandshake) Clone() credentials.TransportCredentials { return h }

// OverrideServerName implements credentials.TransportCredentials. Server names are not used.
func (doneHandshake) OverrideServerName(string) error { return nil }

// Caller returns the calling node inside a gRPC handler, or false if the call did not come through
// a Network. Identity.Cluster dates from the handshake; see Network.Renew.
func Caller(ctx context.Context) (Identity, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Identity{}, false
	}
	info, ok := p.AuthInfo.(authInfo)
	return info.id, ok
}

// grpcLink is the gRPC connection to one node.
type grpcLink struct {
	node   string
	client *grpc.ClientConn
	conn   atomic.Pointer[conn] // the latest; nil before the first
	cancel context.CancelFunc
	done   chan struct{} // closed when watch is gone
}

// Conn returns the shared, authenticated gRPC connection to a node. Callers must not close it. It
// connects on first use, and reconnects at least once a second using the address book. Meanwhile
// calls fail with Unavailable, unless they use grpc.WaitForReady. After Forget they fail with
// Canceled. Errors: ErrUnknownNode, ErrSelf, ErrClosed.
func (n *Network) Conn(node string) (*grpc.ClientConn, error) {
	if node == n.options.Node {
		return nil, fmt.Errorf("%w: %s is this node", ErrSelf, node)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, ErrClosed
	}
	if l := n.links[node]; l != nil {
		return l.client, nil
	}
	if len(n.book.addresses(node)) == 0 {
		return nil, fmt.Errorf("%w: %s", ErrUnknownNode, node)
	}
	l := &grpcLink{node: node, done: make(chan struct{})}
	client, err := grpc.NewClient("passthrough:///"+node,
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			c, err := n.dialNode(ctx, node, kindGRPC)
			if err != nil {
				return nil, err
			}
			l.conn.Store(c)
			// Any other process of that node must dial again, and is then judged; see
			// duplicate_node.go.
			n.killIf(func(other *conn) bool { return other.peer.Node == node && other.run != c.run })
			return c, nil
		}),
		grpc.WithTransportCredentials(doneHandshake{}),
		grpc.WithAuthority("cluster"),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: backoffMax},
			MinConnectTimeout: n.options.DialTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: userTimeout, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithInitialWindowSize(streamWindow), grpc.WithInitialConnWindowSize(connWindow),
		grpc.WithReadBufferSize(ioBuffer), grpc.WithWriteBufferSize(ioBuffer),
	)
	if err != nil {
		return nil, fmt.Errorf("connection to node %s: %w", node, err)
	}
	l.client = client
	ctx, cancel := context.WithCancel(n.life)
	l.cancel = cancel
	n.links[node] = l
	go l.watch(ctx, n.options.beat)
	return client, nil
}

// close ends the link and waits for its watch.
func (l *grpcLink) close() error {
	l.cancel()
	<-l.done
	err := l.client.Close()
	// Close the socket too, so that gRPC's goroutines do not block on a hung connection.
	if c := l.conn.Load(); c != nil {
		if kerr := c.kill(); !errors.Is(kerr, net.ErrClosed) {
			err = errors.Join(err, kerr)
		}
	}
	return err
}

// watch pings the node at the given interval. It closes an unresponsive connection, and reconnects
// without waiting for a call.
func (l *grpcLink) watch(ctx context.Context, every time.Duration) {
	defer close(l.done)
	tick := clock.NewTicker(every)
	defer tick.Stop()
	var last *conn
	var read uint64 // last.read at the previous ping
	missed := 0
	asked := false
	for tasks.Await(tick.C(), ctx.Done()) {
		switch l.client.GetState() {
		case connectivity.Idle:
			if l.conn.Load() != nil { // it was in use
				l.client.Connect()
			}
			continue
		case connectivity.Ready:
		default:
			continue
		}
		// The last ping was answered, or other data has arrived.
		if c := l.conn.Load(); asked && c == last && (missed == 0 || c.read.Load() != read) {
			read, missed, asked = c.read.Load(), 0, false
			continue
		}
		asked = true // skip at most one ping: the server expects traffic too
		// Count pings rather than time, so that a pause of this process is not blamed on the link.
		err := l.beat(ctx, every)
		c := l.conn.Load()
		now := c.read.Load()
		if err == nil || c != last || now != read {
			last, read, missed = c, now, 0
			continue
		}
		if missed++; missed >= beatsMissed {
			_ = c.kill() // it is dead anyway
			missed = 0
		}
	}
}

// beat sends one ping and waits at most wait for the response.
func (l *grpcLink) beat(ctx context.Context, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return l.client.Invoke(ctx, beatMethod, &emptypb.Empty{}, &emptypb.Empty{})
}
