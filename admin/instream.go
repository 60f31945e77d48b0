package admin

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// NewStream supports only server streaming. The caller must read to the end or cancel ctx.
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
