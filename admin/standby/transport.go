package standby

import (
	"bufio"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/internal/contain"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	pieceLen = 64 << 10
	// silence is how long a call may pass nothing. It exceeds the passes of a round together.
	silence = 20 * time.Second
)

var errSilent = status.Error(codes.Unavailable, "it does not answer")

// pipe carries an encoded request or reply in pieces, because a message can exceed any limit of gRPC.
type pipe struct {
	send    func([]byte) error
	receive func() ([]byte, error)
	rest    []byte
}

func (p *pipe) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, pieceLen) {
		if err := p.send(piece); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (p *pipe) Read(b []byte) (n int, err error) {
	if len(p.rest) == 0 {
		p.rest, err = p.receive()
	}
	n = copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, err
}

func (p *pipe) encode(v any) error {
	w := bufio.NewWriter(p)
	if err := gob.NewEncoder(w).Encode(v); err != nil {
		return err
	}
	return w.Flush()
}

// call sends a request to a node of either cluster.
func call(ctx context.Context, conn grpc.ClientConnInterface, r *request) (*reply, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer idle.Stop()
	s, err := adminv1.NewStandbyServiceClient(conn).Replicate(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	p := &pipe{send: func(b []byte) error {
		defer idle.Reset(silence)
		return s.Send(&adminv1.ReplicateRequest{Blocks: b})
	}, receive: func() ([]byte, error) {
		defer idle.Reset(silence)
		m, err := s.Recv()
		return m.GetBlocks(), err
	}}
	err = p.encode(r)
	if err == nil {
		err = s.CloseSend()
	}
	if err != nil && err != io.EOF { // after io.EOF, Recv has the cause
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	a := new(reply)
	if err := gob.NewDecoder(p).Decode(a); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return a, nil
}

// Serve answers a call of Replicate. member says that a node of this cluster has made it.
func (s *Service) Serve(call adminv1.StandbyService_ReplicateServer, member bool) error {
	p := &pipe{send: func(b []byte) error {
		return call.Send(&adminv1.ReplicateResponse{Blocks: b})
	}, receive: func() ([]byte, error) {
		m, err := call.Recv()
		return m.GetBlocks(), err
	}}
	r, answer := new(request), s.answerPartner
	if err := gob.NewDecoder(p).Decode(r); err != nil {
		return status.Errorf(codes.InvalidArgument, "the request cannot be read: %v", err)
	}
	if member {
		answer = s.answerMember
	}
	a, err := answer(call.Context(), r)
	if err != nil {
		return err
	}
	return p.encode(a)
}

// askMember sends a request to a node of this cluster, which may be this one. Its errors name the node.
func (s *Service) askMember(ctx context.Context, node string, r *request) (a *reply, err error) {
	if node == s.broker.NodeID() {
		a, err = await(ctx, func(done func(*reply, error)) {
			go func() { // a disk may hang
				var a *reply
				err := contain.Call(contain.Link, func() (err error) { a, err = s.answerMember(ctx, r); return err })
				done(a, err)
			}()
		})
	} else if conn := s.peers()[node]; conn != nil && s.broker.Cluster().Reachable(node) {
		a, err = call(ctx, conn, r)
	} else {
		err = errors.New("it cannot be reached")
	}
	if err != nil {
		return nil, fmt.Errorf("node '%s': %s", s.broker.Cluster().NodeName(node), textOf(err))
	}
	return a, nil
}

// await returns what start passes to done, unless ctx ends first.
func await[T any](ctx context.Context, start func(done func(T, error))) (none T, _ error) {
	var result T
	ended := make(chan error, 1)
	start(func(v T, err error) { result = v; ended <- err })
	select {
	case err := <-ended:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// awaitDone is await without a result.
func awaitDone(ctx context.Context, start func(done func(error))) error {
	_, err := await(ctx, func(done func(bool, error)) { start(func(err error) { done(true, err) }) })
	return err
}

// each calls fn for all of list, at most limit at a time, and returns the first error.
func each[T any](list []T, limit int, fn func(T) error) error {
	var calls errgroup.Group
	calls.SetLimit(limit)
	for _, v := range list {
		calls.Go(func() error { return contain.Call(contain.Link, func() error { return fn(v) }) })
	}
	return calls.Wait()
}

// textOf returns an error as operators see it.
func textOf(err error) string {
	if errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded {
		return "it has not answered in time"
	}
	return strings.ToValidUTF8(status.Convert(err).Message(), "?")
}

func refusef(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}
