package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	pieceLen = 64 << 10
	// silence is how long a call may pass nothing. It exceeds the passes of a round together.
	silence = 20 * time.Second
	// resumeTime is how long a call tries to get the rest of its answer after a broken connection.
	resumeTime = 5 * time.Second
)

var errSilent = status.Error(codes.Unavailable, "it does not answer")

// pipe reads a request or reply. That comes in pieces, because a message can exceed any limit of gRPC.
type pipe struct {
	receive func() ([]byte, error)
	rest    []byte
}

func (p *pipe) Read(b []byte) (n int, err error) {
	if len(p.rest) == 0 {
		p.rest, err = p.receive()
	}
	n = copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, err
}

// call sends a request to a node of either cluster, which can read the given form.
func call(ctx context.Context, conn grpc.ClientConnInterface, r *request, latest form) (*reply, error) {
	own := *r // other calls may send r too
	own.Unpacks = true
	out, err := encode(&own, latest)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer idle.Stop()
	s, err := adminv1.NewStandbyServiceClient(conn).Replicate(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	err = out.send(0, func(b []byte) error {
		defer idle.Reset(silence)
		return s.Send(&adminv1.ReplicateRequest{Blocks: b, ReadsCargo: true})
	})
	if err == nil {
		err = s.CloseSend()
	}
	if err != nil && err != io.EOF { // after io.EOF, Recv has the cause
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	a, in := new(reply), download{conn: conn, call: s}
	err = decode(&pipe{receive: func() ([]byte, error) {
		defer idle.Reset(silence)
		return in.receive(ctx)
	}}, a)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	a.size, a.travel = in.size, time.Since(in.began)
	a.unpacked = cargoSize(a)
	return a, nil
}

// download receives the pieces of an answer, over as many connections as it takes.
type download struct {
	conn  grpc.ClientConnInterface
	call  adminv1.StandbyService_ReplicateClient
	next  *adminv1.AnswerPlace // nil unless the answer can be resumed
	size  int                  // bytes so far
	began time.Time            // when the first piece came
}

func (d *download) receive(ctx context.Context) ([]byte, error) {
	m, err := d.call.Recv()
	for broken := time.Now(); d.next != nil && status.Code(err) == codes.Unavailable; {
		if time.Since(broken) > resumeTime || !tasks.Sleep(ctx, pollPause) {
			break
		}
		if d.call, err = askForRest(ctx, d.conn, d.next); err == nil {
			m, err = d.call.Recv()
		}
	}
	if d.size == 0 {
		d.began = time.Now()
	}
	d.next = m.GetNext()
	d.size += len(m.GetBlocks())
	return m.GetBlocks(), err
}

func askForRest(ctx context.Context, conn grpc.ClientConnInterface, from *adminv1.AnswerPlace) (adminv1.StandbyService_ReplicateClient, error) {
	s, err := adminv1.NewStandbyServiceClient(conn).Replicate(ctx)
	if err != nil {
		return nil, err
	}
	_ = s.Send(&adminv1.ReplicateRequest{Resume: from}) // Recv has the cause
	return s, s.CloseSend()
}

// connTo returns the connection to another node of this cluster, or nil if that cannot be reached.
func (s *Service) connTo(node string) grpc.ClientConnInterface {
	if node == s.broker.NodeID() || !s.broker.Cluster().Reachable(node) {
		return nil
	}
	return s.peers()[node]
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
	} else if conn := s.connTo(node); conn != nil {
		a, err = call(ctx, conn, r, formFor(s.broker.State().Knows))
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
