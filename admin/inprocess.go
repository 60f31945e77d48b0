package admin

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/brokerd/brokerd/cluster/auth"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// As returns an in-process connection for a user at address, whom another listener has
// authenticated. Calls are authorized and logged as usual, except that administrators need their
// own permissions for exchanges, queues, bindings and messages, as in RabbitMQ's HTTP API.
func (s *Server) As(u *auth.Identity, address string) grpc.ClientConnInterface {
	return &inProcess{server: s, caller: &caller{user: *u, address: address, ownPermissions: true}}
}

// inProcess calls the handlers of a Server without a connection.
type inProcess struct {
	server *Server
	caller *caller
}

// methodTable holds the methods of all services by full name.
type methodTable struct {
	unary   map[string]grpc.MethodDesc
	streams map[string]grpc.StreamDesc
}

func (t *methodTable) RegisterService(d *grpc.ServiceDesc, _ any) {
	for _, m := range d.Methods {
		t.unary["/"+d.ServiceName+"/"+m.MethodName] = m
	}
	for _, m := range d.Streams {
		t.streams["/"+d.ServiceName+"/"+m.StreamName] = m
	}
}

// Invoke shares the fields of the request and the answer with the handler, without copying.
func (p *inProcess) Invoke(ctx context.Context, method string, request, answer any, _ ...grpc.CallOption) error {
	m, ok := p.server.methods.unary[method]
	if !ok {
		return status.Errorf(codes.Unimplemented, "no method %s", method)
	}
	ctx = context.WithValue(ctx, callerKey{}, p.caller)
	out, err := m.Handler(p.server.api, ctx, func(in any) error { return share(in, request) }, p.server.unary)
	if err != nil {
		return err
	}
	return share(answer, out)
}

// share sets the fields of one message to those of another of the same type.
func share(to, from any) error {
	t, ok := to.(proto.Message)
	f, is := from.(proto.Message)
	if !ok || !is || t.ProtoReflect().Descriptor() != f.ProtoReflect().Descriptor() {
		return fmt.Errorf("got a %T for a %T", from, to)
	}
	f.ProtoReflect().Range(func(d protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		t.ProtoReflect().Set(d, v)
		return true
	})
	return nil
}

// Sum adds the counts of two nodes, each of which may be nil.
func Sum(a, b *adminv1.MessageCounts) *adminv1.MessageCounts {
	var n counted
	n.add(a)
	n.add(b)
	return n.show()
}
