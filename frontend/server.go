package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/recent"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/socket"
)

// Server serves the client connections of a node, for all protocols. All methods are safe for
// concurrent use.
type Server struct {
	opts    *Options
	broker  Broker
	log     *slog.Logger
	alarm   atomic.Pointer[alarm] // nil: none
	severe  atomic.Pointer[alarm] // like alarm, but nil after BlockedMildly
	unwatch func()                // ends the probes of contain
	replies *replies
	rations rations
	tracers atomic.Pointer[[]*Tracer] // nil if none; replaced, never changed in place

	listeners       transport.Listeners
	idle            socket.Idle
	protocols       sync.Map // *stats by Names.Label
	io              transport.Stats
	dispatchLatency transport.Histogram

	pausing atomic.Int32 // readers that pause in takeTurn

	aside        slots.Pool // see stepAside
	heldBacklogs heldBacklogs
	roomLocks    roomLocks
	output       outputLine

	failures   recent.Table[application, Failures]
	departures departureLog
	reviews    atomic.Int32 // calls of ReviewAckLimits that are not served yet

	consumerTimeout atomic.Pointer[time.Duration] // nil until SetConsumerTimeout

	nextID  atomic.Uint64
	expired atomic.Uint64 // see ExpiredLogins
	open    atomic.Int64  // connections that count against MaxConnections
	ended   atomic.Uint64 // connections that have released their resources

	mu         sync.Mutex
	conns      map[*Conn]struct{}
	strangers  map[*stranger]struct{}
	swept      time.Time // see dropDawdlers
	handshakes int       // connections that are in their handshake, without those aside
	shaken     sync.Cond // signals a decrease of handshakes
	// connections that are releasing their resources; closed when done
	ending   map[*Conn]chan struct{}
	stopping bool
	stopped  chan struct{}                  // closed when stopping is set
	refusing bool                           // see Refuse
	past     map[meta.VHostIdentity]Traffic // of connections that have ended
	// readers, started under mu while not stopping, and their reply senders
	running sync.WaitGroup
}

// alarm is a shortage during which publishers are blocked.
type alarm struct {
	reason  string
	cleared chan struct{}
}

// New returns a server for broker. It fails on options out of range.
func New(o Options, broker Broker, log *slog.Logger) (*Server, error) {
	opts, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Server{opts: opts, broker: broker, log: log, conns: make(map[*Conn]struct{}), stopped: make(chan struct{}),
		ending: make(map[*Conn]chan struct{}), replies: newReplies(opts), strangers: make(map[*stranger]struct{}),
		listeners: transport.Listeners{TCP: opts.TCP, Machine: opts.Machine, SpareDescriptors: opts.SpareDescriptors, Log: log}}
	s.rations.budget, s.rations.disk = opts.Budget, opts.DiskRoom
	if s.rations.disk == nil {
		s.rations.disk = diskroom.New("self", func() bool { return true })
	}
	s.shaken.L = &s.mu
	s.aside.Size = 3 * opts.MaxHandshakes
	s.roomLocks.calls.Size = maxRoomCalls
	s.unwatch = contain.Watch(s.probeLocks)
	s.statsOf(&localNames)
	return s, nil
}

// Listen serves p on the addresses, over TLS if secure is not nil. See
// [transport.Listeners.Listen].
func (s *Server) Listen(ctx context.Context, p Protocol, secure *tls.Config, addresses ...string) error {
	s.statsOf(p.Names()) // so that its metrics exist before its first client
	serve := func(nc net.Conn) { s.ServeConn(p, secure, nc) }
	return s.listeners.Listen(ctx, transport.Service{Name: p.Names().Service, Secure: secure != nil, Serve: serve}, addresses)
}

// Unlisten closes the listeners of a service (see Names), and the connections that they accepted.
func (s *Server) Unlisten(service, explanation string) {
	s.listeners.Remove(service)
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		switch {
		case c.via == nil || c.via.Service != service:
		case c.ready():
			c.End(wire.Errorf(wire.ConnectionForced, "%s", explanation))
		default:
			c.abort()
		}
	}
}

// Addrs returns the plain or the TLS addresses of a service (see Names), also during Refuse.
func (s *Server) Addrs(service string, secure bool) []net.Addr {
	return s.listeners.Addrs(service, secure)
}

// ServeConn takes ownership of an accepted socket and serves p on it. It blocks only at
// Options.MaxHandshakes.
func (s *Server) ServeConn(p Protocol, secure *tls.Config, nc net.Conn) {
	id := s.nextID.Add(1)
	c := s.newConn(transport.NewConn(nc, secure, s.opts.OutboxBytes, &s.io, id), id, p.Names())
	c.via = p.Names()
	c.client = p.NewClient(c)
	if !s.start(c, c.handshake, c.read) {
		c.Break()
	}
}

// start registers c and starts its reader. It returns false if the server accepts no connection
// now.
func (s *Server) start(c *Conn, handshake, read func() error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitHandshakes()
	if s.stopping || s.refusing || s.handshakes >= s.opts.MaxHandshakes {
		s.log.Debug("connection refused", "peer", c.Peer.String(), "handshakes", s.handshakes)
		return false
	}
	s.handshakes++
	s.conns[c] = struct{}{}
	s.running.Add(1)
	st := c.newStranger()
	s.strangers[st] = struct{}{}
	go c.serve(st, handshake, read)
	return true
}

// forget is the counterpart of start. The reader calls it last.
func (s *Server) forget(c *Conn) {
	defer s.running.Done()
	var last Traffic
	last.add(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if c.Access != nil {
		s.keepTraffic(c.vhostIdentity(), last)
	}
}

// ErrShutdown is the cause with which Shutdown closes connections. The text is RabbitMQ's.
var ErrShutdown = errors.New("broker forced connection closure")

// Shutdown stops accepting, closes all connections with 320 "broker forced connection closure with
// reason '<reason>'" and waits until clients have confirmed that. When ctx is done it drops the
// connections that are left, and returns ctx's error. Channels are closed properly in either case.
// Calling it again is harmless.
func (s *Server) Shutdown(ctx context.Context, reason string) error {
	defer s.unwatch()
	s.mu.Lock()
	if !s.stopping {
		close(s.stopped)
	}
	s.stopping = true
	s.mu.Unlock()
	s.listeners.Close()
	s.forceClose(wire.Forced(fmt.Errorf("%w with reason '%s'", ErrShutdown, reason)),
		func(*Conn) bool { return true })
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.running.Wait()
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	for c := range s.conns {
		c.abort()
	}
	s.mu.Unlock()
	<-done
	return context.Cause(ctx)
}

// CloseConnections closes the connections that match with 320 and the text of why, such as
// "vhost 'v' is deleted". It does not wait for them to end; it returns how many there are. match
// must not call the server.
func (s *Server) CloseConnections(why error, match func(Connection) bool) int {
	return s.forceClose(wire.Forced(why), func(c *Conn) bool { return match(c.describe()) })
}

// Refuse closes the listeners, so that clients and load balancers move on at once, or reopens them.
// Closing drops the connections in their handshake and leaves open ones alone.
func (s *Server) Refuse(refuse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusing == refuse {
		return
	}
	s.refusing = refuse
	s.listeners.Refuse(refuse)
	if !refuse {
		return
	}
	for c := range s.conns {
		c.mu.Lock()
		shaking := !c.isOpen && c.cause == nil
		c.mu.Unlock()
		if shaking {
			c.abort()
		}
	}
}

// Refusing says whether new connections are refused.
func (s *Server) Refusing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusing
}

func (s *Server) forceClose(e *wire.Error, match func(*Conn) bool) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for c := range s.conns {
		open := c.ready()
		switch {
		case open && match(c):
			n++
			c.End(e)
		case !open && s.stopping:
			c.abort() // in its handshake, or already ending
		}
	}
	return n
}

// Blocked raises an alarm or changes its reason, such as "low on memory", which must not be empty.
// The server stops reading from each connection that publishes, and tells it the reason. Other
// connections are not affected.
func (s *Server) Blocked(reason string) { s.setAlarms(reason, reason) }

// BlockedMildly is Blocked, but spares the connections with Conn.Streaming.
func (s *Server) BlockedMildly(reason string) { s.setAlarms(reason, "") }

// Unblocked ends the alarm.
func (s *Server) Unblocked() { s.setAlarms("", "") }

func (s *Server) setAlarms(reason, severe string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	setAlarm(&s.severe, severe)
	if was := setAlarm(&s.alarm, reason); !was && reason != "" {
		s.log.Warn("publishers are blocked", "reason", reason)
	} else if was && reason == "" {
		s.log.Info("publishers are not blocked any more")
	}
}

// setAlarm raises a, or ends it if the reason is empty. It reports whether a was raised before.
func setAlarm(a *atomic.Pointer[alarm], reason string) bool {
	old := a.Load()
	switch {
	case reason != "" && old == nil:
		a.Store(&alarm{reason, make(chan struct{})})
	case reason != "":
		a.Store(&alarm{reason, old.cleared})
	case old != nil:
		a.Store(nil)
		close(old.cleared)
	}
	return old != nil
}

// Connection describes an open connection.
type Connection struct {
	ID            uint64
	Protocol      *Names
	Peer          string // address of the client, as a trusted proxy has announced it if there is one
	Local         string // address that the client has connected to
	User, VHost   string
	Mechanism     string    // SASL mechanism
	Backend       string    // see auth.Identity.Origin
	Expires       time.Time // of the credentials; zero for never
	TLSVersion    string    // such as "TLS 1.3"; empty: plain
	TLSCipher     string
	TLS           *transport.TLSSession // nil: plain
	Certificate   string                // subject of the client's certificate, empty without
	Name          string                // as the client calls it, may be empty
	Channels      int                   // number of open channels
	Since         time.Time
	FrameMax      uint32
	Heartbeat     time.Duration
	BlockedByNode bool // publishing is blocked by an alarm

	title string
}

// Title returns RabbitMQ's name for the connection: "peer -> local".
func (c Connection) Title() string { return c.title }

// Connections returns the open connections in no particular order.
func (s *Server) Connections() []Connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Connection, 0, len(s.conns))
	for c := range s.conns {
		if c.ready() {
			list = append(list, c.describe())
		}
	}
	return list
}

// ready reports whether the handshake is complete and the connection is not ending.
func (c *Conn) ready() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isOpen && c.cause == nil
}

// describe must only be called when ready has returned true.
func (c *Conn) describe() Connection {
	title := c.title()
	peer, local, _ := strings.Cut(title, titleArrow)
	d := Connection{
		ID: c.id, Protocol: c.names, Peer: peer, Local: local, title: title, Mechanism: c.mechanism, User: c.user.Name, VHost: c.VHost, Name: c.Name,
		Channels: int(c.openChannels.Load()), Since: c.born, FrameMax: c.FrameMax, Heartbeat: c.Heartbeat,
		BlockedByNode: c.blocked.Load(), Certificate: c.TLS.Subject(), Backend: c.user.Origin(), Expires: c.user.Latest().Expires,
	}
	if c.TLS != nil {
		d.TLS, d.TLSVersion, d.TLSCipher = c.TLS, c.TLS.Version, c.TLS.Cipher
	}
	return d
}

// admit counts a connection that is about to be opened, unless there are too many.
func (s *Server) admit() bool {
	if n := s.open.Add(1); s.opts.MaxConnections > 0 && n > int64(s.opts.MaxConnections) {
		s.open.Add(-1)
		return false
	}
	return true
}

// closing records that c starts to release its resources.
func (s *Server) closing(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending[c] = make(chan struct{})
}

// closed is the counterpart of admit and closing: c holds nothing any more, though it may still be
// waiting for its client.
func (s *Server) closed(c *Conn) {
	if c.counted {
		c.counted = false
		c.limited.leave()
		s.open.Add(-1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.ending[c])
	delete(s.ending, c)
	s.ended.Add(1)
}

// waitForEnding waits up to endingWait for the connections that are releasing their resources. It
// returns false if there are none and s.ended still equals ended.
func (s *Server) waitForEnding(ended uint64, interrupt <-chan struct{}) bool {
	s.mu.Lock()
	list := slices.Collect(maps.Values(s.ending))
	changed := s.ended.Load() != ended
	s.mu.Unlock()
	limit := time.NewTimer(endingWait)
	defer limit.Stop()
	for _, done := range list {
		select {
		case <-done:
		case <-limit.C:
			return true
		case <-interrupt:
			return true
		}
	}
	return changed || len(list) > 0
}

// endingWait bounds waitForEnding.
const endingWait = 2 * time.Second
