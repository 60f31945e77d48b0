package admin

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// NewStream implements grpc.ClientConnInterface for methods with one request and many answers. As over a network, the caller reads to the end
// or ends ctx.
func (p *inProcess) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m, ok := p.server.methods.streams[method]
	if !ok || m.ClientStreams {
		return nil, status.Errorf(codes.Unimplemented, "no method %s with one request and many answers", method)
	}
	s := &inStream{ctx: context.WithValue(ctx, callerKey{}, p.caller), request: make(chan any, 1), answers: make(chan any), begun: make(chan struct{}),
		ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		s.err = p.server.stream(p.server.api, &handlerEnd{inStream: s}, &grpc.StreamServerInfo{FullMethod: method, IsServerStream: true}, m.Handler)
	}()
	return &callerEnd{s}, nil
}

// inStream is a method under way in this process.
type inStream struct {
	ctx     context.Context // of the caller
	request chan any        // holds the request
	answers chan any        // taken one by one
	begun   chan struct{}   // closed by the first answer or the header
	ended   chan struct{}   // closed when the handler has returned
	err     error           // what it returned; set before ended is closed
}

// callerEnd is where the request is sent and the answers come.
type callerEnd struct{ *inStream }

// SendMsg implements grpc.ClientStream.
func (s *callerEnd) SendMsg(m any) error { s.request <- m; return nil }

// CloseSend implements grpc.ClientStream.
func (s *callerEnd) CloseSend() error { return nil }

// Context implements grpc.ClientStream.
func (s *callerEnd) Context() context.Context { return s.ctx }

// Trailer implements grpc.ClientStream.
func (s *callerEnd) Trailer() metadata.MD { return nil }

// Header implements grpc.ClientStream. It waits until the handler has begun.
func (s *callerEnd) Header() (metadata.MD, error) {
	select {
	case <-s.begun:
		return nil, nil
	case <-s.ended:
		return nil, s.err
	}
}

// RecvMsg implements grpc.ClientStream.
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

// handlerEnd is where the handler reads and answers. Only its goroutine uses it, and one that it has started to send.
type handlerEnd struct {
	*inStream
	told bool // begun is closed
}

// Context implements grpc.ServerStream.
func (s *handlerEnd) Context() context.Context { return s.ctx }

// SetHeader implements grpc.ServerStream.
func (s *handlerEnd) SetHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (s *handlerEnd) SetTrailer(metadata.MD) {}

// SendHeader implements grpc.ServerStream.
func (s *handlerEnd) SendHeader(metadata.MD) error {
	if !s.told {
		s.told = true
		close(s.begun)
	}
	return nil
}

// SendMsg implements grpc.ServerStream.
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

// RecvMsg implements grpc.ServerStream.
func (s *handlerEnd) RecvMsg(m any) error {
	select {
	case r := <-s.request:
		return share(m, r)
	case <-s.ctx.Done():
		return status.FromContextError(s.ctx.Err()).Err()
	}
}
