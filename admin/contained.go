package admin

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/internal/contain"
)

// guard turns a panic in f into the status INTERNAL.
func guard(f func() error) error {
	err := contain.Call(contain.Admin, f)
	if err == contain.ErrInternal {
		return status.Error(codes.Internal, err.Error())
	}
	return err
}

// wrapped registers services whose methods run inside around, with the decoding of their requests.
type wrapped struct {
	grpc.ServiceRegistrar
	around func(method func() error) error
	// identify, if not nil, returns the caller that the methods find in their context.
	identify func(context.Context) *caller
}

func (g wrapped) RegisterService(d *grpc.ServiceDesc, impl any) {
	desc := *d
	desc.Methods, desc.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i, m := range d.Methods {
		desc.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (answer any, _ error) {
			if g.identify != nil {
				ctx = context.WithValue(ctx, callerKey{}, g.identify(ctx))
			}
			err := g.around(func() (err error) {
				answer, err = m.Handler(srv, ctx, decode, next)
				return err
			})
			return answer, err
		}
	}
	for i, m := range d.Streams {
		desc.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			if g.identify != nil {
				ctx := stream.Context()
				stream = identifiedStream{stream, context.WithValue(ctx, callerKey{}, g.identify(ctx))}
			}
			return g.around(func() error { return m.Handler(srv, stream) })
		}
	}
	g.ServiceRegistrar.RegisterService(&desc, impl)
}

// identifiedStream is a stream whose context has its caller.
type identifiedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s identifiedStream) Context() context.Context { return s.ctx }
