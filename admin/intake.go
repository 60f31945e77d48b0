package admin

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/brokerd/brokerd/internal/budget"
)

// gRPC buffers a whole request before any hook sees it, and has one size limit for all methods. So
// the server looks at the headers of the HTTP/2 frames on their way in, and reserves the memory for
// each frame of a request before gRPC reads it.

// Bounds and weights, in bytes.
const (
	maxMetadata = 128 << 10 // of a call; it has room for a large token
	// openCallCost stands for the goroutine and the request of a call that needs no login.
	openCallCost   = 8 << 10
	maxOpenRequest = 4 << 10
	maxOpenCalls   = 256 << 10 // of one connection, with their metadata
	// requestCopies is how often a request is in memory: in frames, in one piece, and decoded.
	requestCopies = 3
)

// The framing of HTTP/2 (RFC 9113, sections 3.4, 4.1 and 6.1).
const (
	prefaceLen, frameHeaderLen = 24, 9
	frameData, flagEndStream   = 0, 1
)

var errIntake = errors.New("the requests of the connection are too large")

// intakeCredentials puts an intake above the TLS, if any, of each connection.
type intakeCredentials struct {
	credentials.TransportCredentials
	budget *budget.Budget
}

func (c intakeCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	nc, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	in := &intake{Conn: nc, raw: raw, budget: c.budget, left: prefaceLen, calls: make(map[uint32]*intakeCall)}
	in.account = c.budget.Open(in)
	return in, info, nil
}

// intake is a connection whose requests count against the memory budget. It implements
// budget.Client.
type intake struct {
	net.Conn
	raw     net.Conn // below TLS
	budget  *budget.Budget
	account *budget.Account

	// Only gRPC's reader uses these. No Read goes beyond the current frame, so while gRPC admits a
	// call, stream is that of the call.
	header [frameHeaderLen]byte
	have   int // bytes in header
	left   int // bytes up to the next header
	stream uint32

	mu       sync.Mutex // guards the rest, and the calls
	calls    map[uint32]*intakeCall
	openCost int64 // see maxOpenCalls
}

// intakeCall is a call that has been admitted.
type intakeCall struct {
	in       *intake
	done     <-chan struct{}
	open     bool  // it needs no login, and reserves nothing
	bytes    int64 // that have arrived, without the messages that a stream has handled
	complete bool  // the client has sent all
	busy     bool  // the handler of a stream is not receiving
}

// intakeAddr leads from the context of a call to its connection.
type intakeAddr struct {
	net.Addr
	in *intake
}

func (in *intake) LocalAddr() net.Addr { return intakeAddr{in.Conn.LocalAddr(), in} }

func (in *intake) Close() error {
	in.account.Close()
	return in.Conn.Close()
}

func (in *intake) Read(b []byte) (n int, err error) {
	h := &in.header
	if in.left > 0 {
		n, err = in.Conn.Read(b[:min(len(b), in.left)])
		in.left -= n
	} else {
		n, err = in.Conn.Read(b[:min(len(b), len(h)-in.have)])
		if in.have += copy(h[in.have:], b[:n]); in.have < len(h) {
			return n, err
		}
		in.have, in.left, in.stream = 0, int(binary.BigEndian.Uint32(h[:])>>8), binary.BigEndian.Uint32(h[5:])&^(1<<31)
		if h[3] == frameData && !in.reserve(int64(in.left)) {
			return 0, errIntake
		}
	}
	if in.left == 0 && h[3] == frameData && h[4]&flagEndStream != 0 {
		in.mu.Lock()
		defer in.mu.Unlock()
		if c := in.calls[in.stream]; c != nil {
			c.complete = true
		}
	}
	return n, err
}

// reserve waits for the memory for n more bytes of the current call. It returns false if the
// connection must end.
func (in *intake) reserve(n int64) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	c := in.calls[in.stream]
	switch {
	case c == nil: // gRPC drops the frame
		return true
	case c.open:
		c.bytes += n
		return c.bytes <= maxOpenRequest
	case in.account.Total() > max(in.budget.Memory()/2, requestCopies*in.largest()+in.budget.Share(budget.Requests)):
		return false // the calls of one connection cannot wait for each other
	}
	in.mu.Unlock()
	granted := in.account.Reserve(budget.Requests, requestCopies*n, c.done)
	in.account.Arrived(int(requestCopies * n))
	in.mu.Lock()
	if granted {
		if c.bytes += n; in.calls[in.stream] == nil {
			c.release(n)
		}
	}
	return true
}

// largest returns the bytes of the largest request. mu is held.
func (in *intake) largest() (n int64) {
	for _, c := range in.calls {
		n = max(n, c.bytes)
	}
	return n
}

// release gives back the memory for up to n bytes. intake.mu is held.
func (c *intakeCall) release(n int64) {
	if n = min(n, c.bytes); !c.open {
		c.bytes -= n
		c.in.account.Release(budget.Requests, requestCopies*n)
	}
}

func (in *intake) Describe() string { return "gRPC requests from " + in.raw.RemoteAddr().String() }

func (in *intake) Owner() string { return "" }
func (in *intake) Evict()        { _ = in.raw.Close() } // gRPC then calls Close

func (in *intake) Excused() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, c := range in.calls {
		if !c.open && c.bytes > 0 && !c.complete && !c.busy {
			return false
		}
	}
	return true
}

type intakeKey struct{}

// admitMetered is admit, and makes the call known to its connection.
func (s *Server) admitMetered(ctx context.Context, info *tap.Info) (context.Context, error) {
	p, _ := peer.FromContext(ctx)
	in := p.LocalAddr.(intakeAddr).in
	conn, onTCP := in.raw.(*sharedConn)
	logsIn := onTCP && !open[info.FullMethodName]
	if logsIn {
		conn.reach(inFirstLogin)
		defer conn.reach(pastFirstLogin)
	}
	ctx, err := s.admit(ctx, info)
	if err != nil {
		return nil, err
	}
	if logsIn {
		conn.passTo(callerOf(ctx).owner(info.FullMethodName))
	}
	c, stream, cost := &intakeCall{in: in, done: ctx.Done(), open: open[info.FullMethodName]}, in.stream, int64(0)
	if c.open {
		cost = openCallCost
		for name, values := range info.Header {
			for _, v := range values {
				cost += int64(len(name) + len(v) + 32) // as HTTP/2 weighs a field
			}
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.openCost+cost > maxOpenCalls {
		return nil, status.Error(codes.ResourceExhausted, "the connection has too many health checks open")
	}
	in.calls[stream] = c
	in.openCost += cost
	in.budget.Count(budget.Handshakes, cost)
	context.AfterFunc(ctx, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		delete(in.calls, stream)
		c.release(c.bytes)
		in.openCost -= cost
		in.budget.Count(budget.Handshakes, -cost)
	})
	return context.WithValue(ctx, intakeKey{}, c), nil
}

// meterStream intercepts streaming calls, which give back the memory of each message on its own.
func meterStream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return handler(srv, meteredStream{ss, ss.Context().Value(intakeKey{}).(*intakeCall)})
}

type meteredStream struct {
	grpc.ServerStream
	call *intakeCall
}

func (s meteredStream) RecvMsg(m any) error {
	c := s.call
	c.in.mu.Lock()
	c.busy = false
	c.in.mu.Unlock()
	err := s.ServerStream.RecvMsg(m)
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.busy = true
	c.release(c.bytes) // flow control bounds what has arrived behind the message
	return err
}
