package admin

import (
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
func (p *PeerServices) Register(r grpc.ServiceRegistrar) { p.api.register(wrapped{r, p.gate}) }

// Open lets the services answer for s. It is called once.
func (p *PeerServices) Open(s *Server) {
	p.api.Options, p.api.log, p.api.started, p.api.meter = s.opts, s.log, s.api.started, s.api.meter
	p.api.index, p.api.latest, p.api.migrations, p.api.logins = s.api.index, s.api.latest, s.api.migrations, s.api.logins
	p.api.announced = s.api.announced
	p.ready.Store(true)
}

// gate lets methods fail at once until Open is called.
func (p *PeerServices) gate(method func() error) error {
	if !p.ready.Load() {
		return status.Error(codes.Unavailable, "the node is starting")
	}
	return toStatus(method())
}
