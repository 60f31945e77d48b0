package admin

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
)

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
