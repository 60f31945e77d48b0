package admin

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/brokerd/brokerd/cluster/auth"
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
	unary   map[string]bound[grpc.MethodDesc]
	streams map[string]bound[grpc.StreamDesc]
}

// bound is a method and the service that its handler takes.
type bound[D any] struct {
	desc    D
	service any
}

func newMethodTable(s *services) *methodTable {
	t := &methodTable{make(map[string]bound[grpc.MethodDesc]), make(map[string]bound[grpc.StreamDesc])}
	s.register(t)
	return t
}

func (t *methodTable) RegisterService(d *grpc.ServiceDesc, service any) {
	for _, m := range d.Methods {
		t.unary["/"+d.ServiceName+"/"+m.MethodName] = bound[grpc.MethodDesc]{m, service}
	}
	for _, m := range d.Streams {
		t.streams["/"+d.ServiceName+"/"+m.StreamName] = bound[grpc.StreamDesc]{m, service}
	}
}

// Invoke shares the fields of the request and the answer with the handler, without copying.
func (p *inProcess) Invoke(ctx context.Context, method string, request, answer any, _ ...grpc.CallOption) error {
	m, ok := p.server.methods.unary[method]
	if !ok {
		return status.Errorf(codes.Unimplemented, "no method %s", method)
	}
	ctx = context.WithValue(ctx, callerKey{}, p.caller)
	out, err := m.desc.Handler(m.service, ctx, func(in any) error { return share(in, request) }, p.server.unary)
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

// NewStream supports only server streaming. The caller must read to the end or cancel ctx.
func (p *inProcess) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m, ok := p.server.methods.streams[method]
	if !ok || m.desc.ClientStreams {
		return nil, status.Errorf(codes.Unimplemented, "no method %s with one request and many answers", method)
	}
	s := &inStream{ctx: context.WithValue(ctx, callerKey{}, p.caller), request: make(chan any, 1), answers: make(chan any), begun: make(chan struct{}),
		ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		s.err = guard(func() error {
			return p.server.stream(m.service, &handlerEnd{inStream: s}, &grpc.StreamServerInfo{FullMethod: method, IsServerStream: true}, m.desc.Handler)
		})
	}()
	return &callerEnd{s}, nil
}

// inStream is a streaming call in progress.
type inStream struct {
	ctx     context.Context // of the caller
	request chan any
	answers chan any
	begun   chan struct{} // closed by the first answer or the header
	ended   chan struct{} // closed when the handler has returned
	err     error         // what it returned; set before ended is closed
}

// callerEnd is the grpc.ClientStream of an inStream.
type callerEnd struct{ *inStream }

func (s *callerEnd) SendMsg(m any) error { s.request <- m; return nil }

func (s *callerEnd) CloseSend() error { return nil }

func (s *callerEnd) Context() context.Context { return s.ctx }

func (s *callerEnd) Trailer() metadata.MD { return nil }

// Header waits until the handler has sent something.
func (s *callerEnd) Header() (metadata.MD, error) {
	select {
	case <-s.begun:
		return nil, nil
	case <-s.ended:
		return nil, s.err
	}
}

func (s *callerEnd) RecvMsg(m any) error {
	select {
	case answer := <-s.answers:
		return share(m, answer)
	case <-s.ended:
		if s.err != nil {
			return s.err
		}
		return io.EOF
	}
}

// handlerEnd is the grpc.ServerStream. Only the handler and its sending goroutine use it.
type handlerEnd struct {
	*inStream
	told bool // begun is closed
}

func (s *handlerEnd) Context() context.Context { return s.ctx }

func (s *handlerEnd) SetHeader(metadata.MD) error { return nil }

func (s *handlerEnd) SetTrailer(metadata.MD) {}

func (s *handlerEnd) SendHeader(metadata.MD) error {
	if !s.told {
		s.told = true
		close(s.begun)
	}
	return nil
}

func (s *handlerEnd) SendMsg(m any) error {
	if err := s.SendHeader(nil); err != nil {
		return err
	}
	select {
	case s.answers <- m:
		return nil
	case <-s.ended:
		return io.ErrClosedPipe
	case <-s.ctx.Done():
		return status.FromContextError(s.ctx.Err()).Err()
	}
}

func (s *handlerEnd) RecvMsg(m any) error {
	select {
	case r := <-s.request:
		return share(m, r)
	case <-s.ctx.Done():
		return status.FromContextError(s.ctx.Err()).Err()
	}
}
