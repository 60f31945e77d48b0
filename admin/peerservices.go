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
	services services    // a copy of the Server's
	ready    atomic.Bool // set once services is initialized and may be read
}

// NewPeerServices returns services that are not open.
func NewPeerServices() *PeerServices { return &PeerServices{} }

// Register adds the services to r, which must authenticate nodes: callers have all rights.
func (p *PeerServices) Register(r grpc.ServiceRegistrar) {
	p.services.register(wrapped{ServiceRegistrar: r, around: p.requireOpen, identify: peerCaller})
}

// Open lets the services answer for s. It is called once.
func (p *PeerServices) Open(s *Server) {
	p.services = *s.services
	p.ready.Store(true)
}

// requireOpen lets methods fail at once until Open is called.
func (p *PeerServices) requireOpen(method func() error) error {
	if !p.ready.Load() {
		return status.Error(codes.Unavailable, "the node is starting")
	}
	return toStatus(method())
}
