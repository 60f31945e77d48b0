package admin

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
	"github.com/brokerd/brokerd/cluster"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// PeerTimeout bounds the wait for other nodes in an answer for the whole cluster.
const PeerTimeout = 2 * time.Second

// peers reaches the admin services of the other nodes.
type peers struct {
	broker  *cluster.Broker
	log     *slog.Logger
	connect func() map[string]grpc.ClientConnInterface // see Options.Peers
}

// gather queries all other nodes in parallel, and names those that did not answer in time.
func gather[T any](ctx context.Context, p *peers, ask func(context.Context, grpc.ClientConnInterface) (T, error)) (answers []T, unreachable []string) {
	answers, down := gatherIDs(ctx, p, ask)
	return answers, p.broker.Cluster().NodeNames(down)
}

// gatherIDs is like gather, but returns the IDs of the nodes that did not answer.
func gatherIDs[T any](ctx context.Context, p *peers, ask func(context.Context, grpc.ClientConnInterface) (T, error)) (answers []T, down []string) {
	conns := p.conns()
	if len(conns) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(p.forPeer(ctx), PeerTimeout)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	for id, conn := range conns {
		if p.mistakesOwner(ctx, id) {
			continue
		}
		all.Go(func() {
			var answer T
			err := guard(func() (err error) { answer, err = ask(ctx, conn); return err })
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				p.log.Debug("a node did not answer an admin request", "node", p.broker.Cluster().NodeName(id), "error", err)
				down = append(down, id)
				return
			}
			answers = append(answers, answer)
		})
	}
	all.Wait()
	return answers, down
}

// forPeer adds the caller's identity to outgoing calls.
func (p *peers) forPeer(ctx context.Context) context.Context {
	header, user := userHeader, callerOf(ctx).user.Name
	if strings.ContainsFunc(user, func(r rune) bool { return r < ' ' || r > '~' }) {
		header = binaryUserHeader
	}
	return metadata.AppendToOutgoingContext(ctx, header, user, namespaceHeader, callerOf(ctx).user.Namespace(), nodeHeader, ownName(p.broker))
}

// conns returns connections to the other nodes, by id.
func (p *peers) conns() map[string]grpc.ClientConnInterface {
	if p.connect == nil {
		return nil
	}
	conns := make(map[string]grpc.ClientConnInterface)
	for id, conn := range p.connect() {
		conns[id] = peerConn{conn, p.broker.Cluster().NodeName(id)}
	}
	return conns
}

// find returns a connection to a node by name or ID; nil for this node or "". Errors: NOT_FOUND,
// UNAVAILABLE.
func (p *peers) find(name string) (grpc.ClientConnInterface, error) {
	if name == "" {
		return nil, nil
	}
	n, err := p.broker.Cluster().FindNode(name)
	if err != nil {
		return nil, err
	}
	if n.Name == p.broker.NodeID() {
		return nil, nil
	}
	conn := p.conns()[n.Name]
	if conn == nil || !p.broker.Cluster().Reachable(n.Name) {
		return nil, status.Errorf(codes.Unavailable, "node '%s' cannot be reached", p.broker.Cluster().NodeName(n.Name))
	}
	return conn, nil
}

// ownName returns the name of this node.
func ownName(broker *cluster.Broker) string { return broker.Cluster().NodeName(broker.NodeID()) }

// method is a unary method of the generated client C, such as adminv1.NodeServiceClient.ResumeNode.
type method[C, Q, R any] = func(C, context.Context, Q, ...grpc.CallOption) (R, error)

// askPeers is gather for one request that is the same for all nodes.
func askPeers[C, Q, R any](ctx context.Context, p *peers, client func(grpc.ClientConnInterface) C, call method[C, Q, R],
	request Q, opts ...grpc.CallOption) (answers []R, unreachable []string) {
	return gather(ctx, p, func(ctx context.Context, conn grpc.ClientConnInterface) (R, error) {
		return call(client(conn), ctx, request, opts...)
	})
}

// forward sends a request about a node to that node. If done is false, the request is about this
// node and the caller must answer it.
func forward[Q, R any](ctx context.Context, p *peers, node string, call method[adminv1.NodeServiceClient, Q, R], request Q) (out R, done bool, err error) {
	conn, err := p.find(node)
	if conn == nil {
		return out, err != nil, toStatus(err)
	}
	out, err = call(adminv1.NewNodeServiceClient(conn), p.forPeer(ctx), request)
	return out, true, err
}

// peerConn is a connection to another node whose transport errors name that node. A client would
// take gRPC's own text for a failure of the connection to the node that it asked.
type peerConn struct {
	grpc.ClientConnInterface
	node string
}

func (c peerConn) blame(err error) error {
	if s := status.Convert(err); s.Code() == codes.Unavailable && socket.Unreached(s.Message()) {
		return status.Errorf(codes.Unavailable, "node '%s' cannot be reached", c.node)
	}
	return err
}

func (c peerConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return c.blame(c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...))
}

func (c peerConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(ctx, d, method, opts...)
	if err != nil {
		return nil, c.blame(err)
	}
	return peerStream{s, c}, nil
}

type peerStream struct {
	grpc.ClientStream
	conn peerConn
}

func (s peerStream) RecvMsg(m any) error { return s.conn.blame(s.ClientStream.RecvMsg(m)) }
