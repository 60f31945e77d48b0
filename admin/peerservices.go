package admin

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// PeerServices are the services that other nodes call. They are registered before the broker
// exists, because nodes must find each other first. Until Open they return UNAVAILABLE.
type PeerServices struct {
	api   *api
	ready atomic.Bool // set once api is initialized and may be read
}

// NewPeerServices returns services that are not open.
func NewPeerServices() *PeerServices { return &PeerServices{api: &api{trusted: true}} }

// Register adds the services to r, which must authenticate nodes: callers have all rights.
func (p *PeerServices) Register(r grpc.ServiceRegistrar) { p.api.register(&gate{r, p}) }

// Open lets the services answer for s. It is called once.
func (p *PeerServices) Open(s *Server) {
	p.api.Options, p.api.log, p.api.started, p.api.meter = s.opts, s.log, s.api.started, s.api.meter
	p.api.index, p.api.latest, p.api.migrations, p.api.logins = s.api.index, s.api.latest, s.api.migrations, s.api.logins
	p.ready.Store(true)
}

func (p *PeerServices) check() error {
	if !p.ready.Load() {
		return status.Error(codes.Unavailable, "the node is starting")
	}
	return nil
}

// gate registers services whose methods fail at once until Open is called.
type gate struct {
	grpc.ServiceRegistrar
	services *PeerServices
}

func (g *gate) RegisterService(d *grpc.ServiceDesc, impl any) {
	gated := *d
	gated.Methods = append([]grpc.MethodDesc(nil), d.Methods...)
	for i := range gated.Methods {
		handler := gated.Methods[i].Handler
		gated.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			if err := g.services.check(); err != nil {
				return nil, err
			}
			response, err := handler(srv, ctx, decode, interceptor)
			return response, toStatus(err)
		}
	}
	gated.Streams = append([]grpc.StreamDesc(nil), d.Streams...)
	for i := range gated.Streams {
		handler := gated.Streams[i].Handler
		gated.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			if err := g.services.check(); err != nil {
				return err
			}
			return toStatus(handler(srv, stream))
		}
	}
	g.ServiceRegistrar.RegisterService(&gated, impl)
}
