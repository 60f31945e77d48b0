package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/admin/socket"
	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/slots"
	netsocket "github.com/brokerd/brokerd/internal/socket"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Options configure a Server.
type Options struct {
	Broker  *cluster.Broker  // must not be nil
	AMQP    *frontend.Server // must not be nil
	Host    Host             // must not be nil
	Links   *link.Supervisor // runs shovels, federation links and migrations
	Standby *standby.Service // made by New if nil
	// Peers returns connections to the other nodes' PeerServices, by ID. It may be nil.
	Peers func() map[string]grpc.ClientConnInterface
	// Join joins the cluster of the node at address, and returns the IDs of all members. It
	// restarts the node, and so releases the Server (see Server.Release). nil if unsupported.
	Join func(ctx context.Context, address string) (members []string, err error)
	// Control stops the node or its process, and releases the Server. nil if unsupported.
	Control func(context.Context, adminv1.NodeAction) error
	// Plugins names the plugins of RabbitMQ whose features are built in.
	Plugins []string
	// ApplyPlugins opens and closes ports as the list of enabled plugins says. It may be nil.
	ApplyPlugins func(context.Context) error
	// Ready reports whether clients should connect to this node. If it is nil, they should not.
	Ready func() bool
	// Machine opens the sockets.
	Machine machine.Machine
	// Logs feeds WatchLogs. It may be nil.
	Logs   *Logs
	Logger *slog.Logger // slog.Default() if nil
}

// Bounds of a Server.
const (
	maxRequest  = 256 << 20 // bytes; a file with definitions is the largest
	maxAnswer   = 256 << 20 // bytes
	dialTimeout = 10 * time.Second
)

// Server serves the admin API. All methods are safe for concurrent use.
type Server struct {
	opts    Options
	log     *slog.Logger
	methods *methodTable // for As
	streams slots.Pool
	watches slots.Pool // of the topology
	conns   slots.Pool
	work    workload
	health  *health.Server

	services   *services
	sampler    *sampler
	departures *departures
	migrations *migrate.Service

	mu        sync.Mutex
	servers   []*grpc.Server
	listeners []net.Listener
	addr      net.Addr // of TCP
	closed    bool
	serving   sync.WaitGroup
	running   context.Context // ends with the server
	stop      context.CancelFunc
	// life bounds streams; Release ends it.
	life    context.Context
	release context.CancelFunc
}

// New returns a server without listeners.
func New(o Options) (*Server, error) {
	if o.Broker == nil || o.AMQP == nil || o.Host == nil {
		return nil, errors.New("admin: a server needs a broker, an AMQP server and a host")
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.Standby == nil {
		o.Standby = standby.New(&link.Dialer{Broker: o.Broker, Machine: o.Machine}, o.Peers, o.Logger)
	}
	s := &Server{opts: o, log: o.Logger, health: health.NewServer(),
		streams: slots.Pool{Size: maxStreams, Reserve: reservedStreams},
		watches: slots.Pool{Size: maxWatches(o.AMQP.Budget().Memory()), Reserve: reservedStreams},
		conns:   slots.Pool{Size: maxConns, Reserve: reservedConns}}
	s.work.memoryLimit = func() int64 { return o.Host.Usage().MemoryLimit }
	s.running, s.stop = context.WithCancel(context.Background())
	s.life, s.release = context.WithCancel(context.Background())
	s.openMigrations()
	s.sampler = &sampler{broker: o.Broker, amqp: o.AMQP, host: o.Host, log: o.Logger, started: time.Now(),
		meter: rates.NewMeter(o.Broker, o.Broker.NodeID()), index: &queueIndex{broker: o.Broker}, wanted: make(chan struct{}, 1)}
	s.services, s.departures = newServices(o, s.sampler, s.migrations)
	if o.Links != nil {
		o.Links.Register(s.services.trial.trials.Kind())
	}
	s.serving.Go(func() { s.sampler.keepTimeline(s.running.Done()) })
	s.serving.Go(func() { s.sampler.measure(s.running.Done()) })
	s.methods = newMethodTable(s.services)
	return s, nil
}

// ListenLocal serves on the Unix socket in the data directory, without logins.
func (s *Server) ListenLocal(dataDir string) error {
	l, err := listenLocal(s.opts.Machine, dataDir)
	if err != nil {
		return err
	}
	return s.serve(l, nil)
}

func listenLocal(m machine.Machine, dataDir string) (net.Listener, error) {
	if m.Simulator != nil {
		return m.Simulator.Listen("unix", socket.Path(dataDir))
	}
	return socket.Listen(dataDir)
}

// ErrInsecure is returned by Listen for an address beyond loopback without TLS.
var ErrInsecure = errors.New("the admin API would be open to eavesdroppers")

// Listen serves on TCP. Users log in with a password or, if secure verifies client certificates, by
// the common name. secure may be nil on a loopback address, or if insecure is set.
func (s *Server) Listen(ctx context.Context, address string, secure *tls.Config, insecure bool) error {
	if secure == nil && !insecure && !netsocket.IsLoopbackAddress(address) {
		return fmt.Errorf("%w: admin.listen is %s, beyond loopback, and there is no TLS: set admin.tls.cert and admin.tls.key, listen "+
			"on a loopback address, or set admin.insecure: true if the network is private", ErrInsecure, address)
	}
	l, err := s.opts.Machine.Listen(ctx, net.ListenConfig{}, address)
	if err != nil {
		return fmt.Errorf("admin.listen: %w", err)
	}
	s.mu.Lock()
	s.addr = l.Addr()
	s.mu.Unlock()
	s.log.Info("listening for administrators", "address", l.Addr().String(), "tls", secure != nil)
	l = netsocket.KeepSpare(l, netsocket.Spare()/2, func(net.Conn) {})
	strict := func() bool { return s.opts.Broker.Adopted(upgrade.HTTPShares) }
	return s.serve(&lobby{Listener: l, size: lobbySize, users: &s.conns, strict: strict}, secure)
}

// Addr returns the address on TCP, nil if there is none.
func (s *Server) Addr() net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addr
}

// serve starts a gRPC server, which takes ownership of l.
func (s *Server) serve(l net.Listener, secure *tls.Config) error {
	o := []grpc.ServerOption{
		grpc.InTapHandle(s.admitMetered), grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream),
		grpc.MaxRecvMsgSize(maxRequest), grpc.MaxSendMsgSize(maxAnswer), grpc.ForceServerCodecV2(newBoundedCodec()),
		grpc.ChainStreamInterceptor(meterStream), grpc.MaxHeaderListSize(maxMetadata),
		grpc.MaxConcurrentStreams(128), grpc.ConnectionTimeout(dialTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 30 * time.Second, Timeout: 10 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
	}
	transport := insecure.NewCredentials()
	if secure != nil {
		transport = loggedHandshakes{credentials.NewTLS(secure), &frontend.HandshakeLog{Log: s.log, Listener: l.Addr().String()}}
	}
	g := grpc.NewServer(append(o, grpc.Creds(intakeCredentials{transport, s.opts.AMQP.Budget()}))...)
	s.services.register(g)
	healthv1.RegisterHealthServer(g, healthService{s.health, s.opts.Ready})
	reflection.Register(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = l.Close()
		return errors.New("admin: server is closed")
	}
	s.servers, s.listeners = append(s.servers, g), append(s.listeners, l)
	s.serving.Go(func() {
		if err := g.Serve(l); err != nil && !errors.Is(err, net.ErrClosed) {
			s.log.Error("admin listener failed", "address", l.Addr().String(), "error", err)
		}
	})
	return nil
}

// closeGrace is how long calls in flight may take to finish.
const closeGrace = time.Second

// Close closes the listeners. It cancels calls in flight after a second, or when ctx ends.
func (s *Server) Close(ctx context.Context) error {
	servers, _, first := s.end()
	if !first {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closeGrace)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		for _, g := range servers {
			g.Stop()
		}
	})
	defer stop()
	for _, g := range servers {
		g.GracefulStop()
	}
	s.serving.Wait()
	return nil
}

// end marks the server closed. first reports whether it was open.
func (s *Server) end() (servers []*grpc.Server, listeners []net.Listener, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first = !s.closed; first {
		s.stop()
	}
	s.closed = true
	s.health.Shutdown()
	return s.servers, s.listeners, first
}

// Release ends the listeners, so that another Server can take their places, and all streams. It
// returns at once, and calls in flight are still answered. A process that is about to exit calls
// flush, which gives the answers a moment to go out. Close does nothing afterwards.
func (s *Server) Release() (flush func()) {
	servers, listeners, _ := s.end()
	s.release()
	return retire(servers, listeners)
}

func retire(servers []*grpc.Server, listeners []net.Listener) (flush func()) {
	for _, l := range listeners {
		_ = l.Close() // nothing is lost with it
	}
	stopped := make(chan struct{}, len(servers))
	for _, g := range servers {
		go func() {
			g.GracefulStop()
			stopped <- struct{}{}
		}()
	}
	return func() {
		for range servers {
			select {
			case <-stopped:
			case <-time.After(closeGrace):
			}
		}
	}
}

func notHere(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}
