package network

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/internal/dial"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Network is this node's end of the links between the nodes. All methods are safe for concurrent
// use.
type Network struct {
	options      Options // without the secrets
	advertised   string
	secrets      []secret      // accepted from peers; the first is the current one
	run          [runSize]byte // distinguishes processes that have the same node id
	insecure     bool          // see Options.insecure
	certificates *certificates // nil without TLS
	listener     net.Listener
	book         *addressBook
	names        dial.Names
	limiter      *limiter
	detector     detector
	traffic      traffic
	processes    processes
	callers      callers
	invitations  invitations
	withdrawn    atomic.Bool // see Withdraw
	log          *slog.Logger

	server     *grpc.Server
	grpcIn     *connQueue // to the server
	grpcClosed sync.Once  // closes grpcIn.done
	onStream   func(node string, c net.Conn)
	onFeed     func(node string, c net.Conn)
	onTool     func(c net.Conn)

	life    context.Context // ends with Close
	stop    context.CancelFunc
	running sync.WaitGroup // own goroutines, and Raft's for accepted connections

	mu             sync.Mutex
	serving        bool
	closed         bool
	conns          map[*conn]struct{}     // established connections; see maxConns
	handshakes     int                    // inbound handshakes in progress; at most maxHandshakes
	handshakesFrom map[string]int         // the same by address
	workingModes   map[string]dialMode    // last successful mode by address, unless it is zero
	members        map[uint64]*raftMember // open Raft transports by group id; 0 is the metadata
	links          map[string]*grpcLink   // by node
}

// Listen opens the cluster listener of a node. No connection is answered before Serve. Errors:
// ErrInsecure if there is neither secret nor TLS and the address is not a loopback one, ErrOption,
// and those of the files and of listening.
func Listen(o Options) (*Network, error) {
	o = o.withDefaults()
	if err := (Identity{Node: o.Node, Name: o.Name, Release: o.Release}).check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOption, err)
	}
	secrets, err := deriveSecrets(o)
	if err != nil {
		return nil, fmt.Errorf("cluster.secret: %w", err)
	}
	n := &Network{
		secrets: secrets, insecure: o.insecure(),
		limiter:        &limiter{now: time.Now, last: map[string]time.Time{}, failing: map[string]time.Time{}},
		log:            o.Logger,
		detector:       detector{nodes: map[string]*watched{}},
		processes:      processes{out: make(chan struct{}), accusers: map[string]time.Time{}, sightings: map[[runSize]byte]Sighting{}},
		grpcIn:         newConnQueue(),
		conns:          map[*conn]struct{}{},
		handshakesFrom: map[string]int{},
		links:          map[string]*grpcLink{},
		members:        map[uint64]*raftMember{},
		workingModes:   map[string]dialMode{},
	}
	_, _ = rand.Read(n.run[:]) // never fails
	if o.TLS != nil {
		if n.certificates, err = newCertificates(*o.TLS, o.Logger); err != nil {
			return nil, err
		}
	}
	if n.book, err = openAddressBook(o.Node, o.BookFile, o.Logger); err != nil {
		return nil, err
	}
	if n.listener, err = o.Machine.Listen(context.Background(), net.ListenConfig{}, o.Listen); err != nil {
		return nil, fmt.Errorf("cluster.listen %s: %w", o.Listen, err)
	}
	if n.advertised, err = n.checkListener(o); err != nil {
		return nil, errors.Join(err, n.listener.Close())
	}
	o.Secret, o.FormerSecret = nil, nil
	n.options = o
	n.server = newServer()
	n.life, n.stop = context.WithCancel(context.Background())
	n.recallNames()
	return n, nil
}

// checkListener rejects an insecure listener, and returns the address to advertise.
func (n *Network) checkListener(o Options) (string, error) {
	if n.insecure {
		if !socket.IsLoopback(n.listener.Addr()) {
			return "", fmt.Errorf("%w: cluster.listen %s can be reached from other machines: set cluster.secret or cluster.tls, or listen on 127.0.0.1", ErrInsecure, o.Listen)
		}
		n.log.Debug("cluster listener takes everybody on this machine for a node", "listen", n.listener.Addr().String())
	} else if n.certificates == nil && len(o.Secret) < shortSecret {
		n.log.Warn("cluster.secret is short: who records a connection can guess it", "bytes", len(o.Secret), "recommended", shortSecret)
	}
	return o.advertised(n.listener.Addr())
}

// Addr returns the address of the listener.
func (n *Network) Addr() net.Addr { return n.listener.Addr() }

// Advertised returns the host:port that this node announces to the others.
func (n *Network) Advertised() string { return n.advertised }

// Server returns this node's gRPC server. Callers may only register services, and only before
// Serve.
func (n *Network) Server() *grpc.Server { return n.server }

// Serve starts accepting connections. Further calls do nothing.
func (n *Network) Serve() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.serving || n.closed {
		return
	}
	n.serving = true
	n.running.Go(n.acceptAll)
	n.running.Go(func() {
		if err := n.server.Serve(grpcListener{n}); err != nil && !errors.Is(err, grpc.ErrServerStopped) && !errors.Is(err, net.ErrClosed) {
			n.log.Error("cluster server ended", "error", err)
		}
	})
}

// Close closes all connections and Raft transports, and waits for their goroutines until ctx ends.
// Calls in flight fail in both directions, so a graceful shutdown must finish them first. Further
// calls of Close return ErrClosed.
func (n *Network) Close(ctx context.Context) error {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return ErrClosed
	}
	n.closed = true
	members := slices.Collect(maps.Values(n.members))
	links := n.links
	n.links = map[string]*grpcLink{}
	n.mu.Unlock()

	n.stop()
	errs := []error{closeQuietly(n.listener)}
	n.killIf(func(*conn) bool { return true })
	for _, l := range links {
		errs = append(errs, l.close())
	}
	for _, m := range members {
		errs = append(errs, m.transport.Close())
		m.transport.CloseStreams()
	}
	done := make(chan struct{})
	go func() {
		n.server.Stop() // waits for the handlers, whose contexts it ends
		_ = grpcListener{n}.Close()
		n.running.Wait()
		close(done)
	}()
	if !tasks.Await(done, ctx.Done()) {
		errs = append(errs, fmt.Errorf("cluster network: calls of other nodes have not ended: %w", ctx.Err()))
	}
	return errors.Join(errs...)
}

// Renew closes the connections that were admitted under a different cluster id, or none. Call it
// when the result of Options.ClusterID changes. Their users reconnect.
func (n *Network) Renew() {
	now := n.options.ClusterID()
	n.killIf(func(c *conn) bool { return c.cluster != now })
}

// recordHandshake updates the failure detector and the address book after a handshake.
func (n *Network) recordHandshake(id Identity, found string) {
	n.detector.alive(id.Node, found == "")
	if n.book.recordHandshake(id, found) {
		n.moved(id.Node)
	}
}

// moved resets the reconnect backoff of the gRPC connection to a node.
func (n *Network) moved(node string) {
	n.mu.Lock()
	l := n.links[node]
	n.mu.Unlock()
	if l != nil {
		l.client.ResetConnectBackoff()
	}
}

// Learn adds a second-hand name and address to the address book; Node and Address are required. A
// new address is tried first. A known address keeps its rank, so that stale information does not
// displace the node's own announcement. Learn ignores this node's own id. Errors: ErrOption for an
// invalid identity or address.
func (n *Network) Learn(id Identity) error {
	if err := errors.Join(id.check(), checkAddress(id.Address)); err != nil {
		return fmt.Errorf("%w: node %q: %w", ErrOption, id.Node, err)
	}
	if n.book.learn(id) {
		n.moved(id.Node)
	}
	return nil
}

// Forget removes a node from the address book and closes the gRPC connection to it. The node is
// added again if it connects.
func (n *Network) Forget(node string) {
	n.book.forget(node)
	n.mu.Lock()
	l := n.links[node]
	delete(n.links, node)
	n.mu.Unlock()
	if l == nil {
		return
	}
	if err := l.close(); err != nil {
		n.log.Debug("connection to a forgotten node", "node", node, "error", err)
	}
}

// Addresses returns a node's addresses, best first. The caller must not modify the slice.
func (n *Network) Addresses(node string) []string { return n.book.addresses(node) }

// Identity returns what is known of another node, or false if it is not in the address book.
// Cluster, Release and Protocol are empty until its first handshake with this process.
func (n *Network) Identity(node string) (Identity, bool) { return n.book.identity(node) }

// Known returns what is known of all other nodes, as Identity does, by node id.
func (n *Network) Known() []Identity { return n.book.known() }
