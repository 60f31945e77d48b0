package frontend

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Conn is one client connection, of any protocol. Its reader goroutine owns all fields unless
// noted.
type Conn struct {
	transport.Conn
	Log *slog.Logger
	// Account holds what Reserve has reserved. Any goroutine may use it.
	Account *budget.Account

	// The handshake sets these. Afterwards they are read-only, and any goroutine may read them.
	Cluster    *cluster.Access // set by Open
	Access     Access          // Cluster, for the message path
	VHost      string          // set by Open
	Name       string          // the client's own name for the connection; may be empty
	FrameMax   uint32          // set by the protocol, if it has such a limit
	ChannelMax uint16          // likewise
	Heartbeat  time.Duration   // set by StartMonitor; 0 for none
	user       *auth.Identity  // set by Login
	mechanism  string          // of SASL
	clientID   string          // see LoginFor
	loginName  string          // as the client gave it
	external   bool            // another backend than the internal one gives the rights
	asks       bool            // user.Asks
	properties []byte          // the client's, encoded; nil if too long to keep

	// Direct, while not empty, receives the next bytes from the socket in place of In and shrinks
	// accordingly. Client.Parse sets it to read a large body without a copy.
	Direct []byte

	// TellsOfSilence, if set before StartMonitor, ends a silent connection with ErrSilent, so that
	// the protocol can say why. Otherwise the socket is only closed.
	TellsOfSilence bool
	maxSilence     time.Duration // see StartMonitor

	// Paced is set in the handshake by a protocol that tells its client to pause during an alarm.
	// The reader then goes on.
	Paced bool
	// Streaming is set in NewClient by a protocol that publishes only to streams; see
	// Server.BlockedMildly.
	Streaming bool
	// AllowExternal is set before Login by a protocol that has its own setting for logins by
	// certificate. Options.Mechanisms then need not list EXTERNAL.
	AllowExternal bool
	AllowPlain    bool // likewise for passwords
	unproxied     bool // see WithoutProxy
	proxyOptional bool // see WithOptionalProxy

	srv      *Server
	opts     *Options
	names    *Names
	via      *Names // of its listener; nil for a Local
	stats    *stats // of the protocol
	client   Client
	id       uint64 // unique until the node restarts
	born     time.Time
	excused  time.Duration     // of the handshake, for which the client has waited for the node
	counted  bool              // against Options.MaxConnections and limited
	limited  *limited          // may be nil
	idles    bool              // see ExpectIdle
	frame    int               // bytes that are reserved for the read buffer
	sample   transport.Sampler // of Parse and Flush
	reported uint64            // the part of In.Total that the stats include
	due      time.Duration     // since born: when the pause of takeTurn ends
	pacer    readPacer
	errands  *errands // nil until RunErrand

	outboxLine *outboxLine // nil until the outbox refuses a consumer; guarded by its lock

	// These are safe for concurrent use.
	flow          flow
	rights        rights
	ackClock      AckClock
	publishBuffer atomic.Pointer[publishBuffer] // nil until a quota or a queue may hold messages back
	titled        atomic.Pointer[string]        // caches title
	operator      *history.Client               // see Message.Operator
	gave          atomic.Int64                  // messages without confirms that were pushed to their first queue since takeTurn last ran
	backlog       atomic.Int64                  // see CountBacklog
	claimedDisk   atomic.Int64                  // see ClaimDisk
	committing    atomic.Int32                  // transactions whose queues have not answered
	unfinished    atomic.Int32                  // see Publisher.chargeUnfinished
	openChannels  atomic.Int32
	lastRead      atomic.Int64  // by clock.Steady
	received      atomic.Uint64 // bytes
	reads         atomic.Uint64
	paused        atomic.Int32  // calls of Suspend without their Resume
	pausing       atomic.Bool   // the reader is in a spell of its pacer
	blocked       atomic.Bool   // the reader waits for the end of an alarm
	refused       atomic.Bool   // a login has failed
	subscribed    atomic.Bool   // see SetSubscribed
	blockDue      atomic.Bool   // the client has published during an alarm
	interrupt     chan struct{} // closed when cause is set

	mu        sync.Mutex     // guards the rest; never held while taking Deliveries.mu
	isOpen    bool           // the handshake is complete
	rested    bool           // the server may be watching the socket; see rest
	cause     error          // passed to End
	ended     error          // passed to finish
	attention []func()       // passed to RunOnReader
	listed    []*Channel     // open channels
	past      msgstat.Counts // of closed channels
	monitor   *time.Timer    // nil when stopped
	expiry    *time.Timer    // nil unless the login expires
	checkDue  int64          // of monitor, by clock.Steady; 0 after postponeCheck
	stall     stall
	traffic   traffic
}

var (
	// ErrClosedByClient is the cause of a connection that the client closed gracefully.
	ErrClosedByClient = errors.New("closed by client")
	// ErrWrongProtocol is the cause of a connection whose client speaks another protocol.
	ErrWrongProtocol = errors.New("unsupported protocol")
	// ErrSilent is the cause of a connection whose client is silent; see Conn.TellsOfSilence.
	ErrSilent = errors.New("the client has sent nothing within its keep-alive time")
	// ErrEnding is returned for work that End has interrupted. Conn.Cause tells why.
	ErrEnding = errors.New("connection is ending")
	// errAborted is the cause of a connection that is dropped without telling the client.
	errAborted          = errors.New("aborted")
	errMissedHeartbeats = fmt.Errorf("%w: missed heartbeats", errAborted)
	errNotReading       = fmt.Errorf("%w: the client does not read", errAborted)
)

func (s *Server) newConn(t transport.Conn, id uint64, names *Names) *Conn {
	c := &Conn{
		Conn:      t,
		Log:       s.log.With("connection", id, "peer", t.Peer.String()),
		srv:       s,
		opts:      s.opts,
		names:     names,
		stats:     s.statsOf(names),
		id:        id,
		born:      time.Now(),
		sample:    transport.NewSampler(&s.dispatchLatency, id),
		flow:      flow{limit: s.opts.InflightBytes, rations: &s.rations},
		interrupt: make(chan struct{}),
	}
	c.Account = s.opts.Budget.Open(budgetClient{c})
	return c
}

// Options returns the server's options with defaults applied. The caller must not change them.
func (c *Conn) Options() *Options { return c.opts }

// serve is the reader goroutine.
func (c *Conn) serve(st *stranger, handshake, read func() error) {
	pprof.SetGoroutineLabels(readerLabels)
	if err := c.guard(handshake); err != nil {
		c.stats.handshakesFailed.Add(1)
		c.finish(err)
		c.srv.handshakeDone(st) // a refused client counts against MaxHandshakes until its place is needed
		c.srv.forget(c)
		return
	}
	c.srv.handshakeDone(st)
	c.stats.connectionsOpened.Add(1)
	c.In.SetRations(&c.srv.rations)
	c.run(read)
}

// run serves an open connection to its end, or until it idles; see ExpectIdle.
func (c *Conn) run(read func() error) {
	err := c.guard(read)
	if err == errIdle {
		return
	}
	c.In.Turns.Rest()
	// Bound the wait of channels that are blocked on a client that does not read.
	hurry := time.AfterFunc(c.opts.CloseTimeout, func() { c.End(errAborted) })
	c.Guard(c.client.Flush)
	c.finish(err)
	c.stats.connectionsClosed.Add(1)
	hurry.Stop()
	c.srv.forget(c)
}

// finish releases all that the connection holds before it says goodbye, so that a client that
// reconnects at once finds its exclusive queues gone.
func (c *Conn) finish(cause error) {
	c.mu.Lock()
	c.ended = cause
	c.mu.Unlock()
	c.stopMonitor()
	c.logEnd(cause)
	c.reportRead()
	c.srv.closing(c)
	if w := c.rights.watch; w != nil {
		w.Stop()
	}
	c.client.Release()
	c.closeAccount()
	c.mu.Lock()
	c.stopExpiry()
	c.mu.Unlock()
	if h := c.publishBuffer.Load(); h != nil {
		h.drain()
	}
	if c.Access != nil {
		c.Access.Close()
	}
	c.srv.closed(c)
	c.Guard(func() { c.client.Goodbye(cause) })
	c.Close()
}

// read handles frames until the connection ends and returns why.
func (c *Conn) read() error {
	for {
		if err := c.awaitRights(); err != nil {
			return err
		}
		// Parse first: the client may have sent frames right behind its handshake.
		begin, unread := c.sample.Begin(), len(c.In.Unread())
		need, err := c.client.Parse()
		if err != nil {
			return err
		}
		errand := c.errands != nil && c.errands.next != nil
		if !errand {
			c.client.Flush()
		}
		c.sample.End(begin)
		if c.frame > 0 && len(c.In.Unread()) < unread {
			c.releaseFrame()
		}
		c.stats.reads.Add(1)
		c.reportRead()
		if errand && !c.runErrand() {
			return errIdle
		}
		if c.blockDue.Load() {
			c.In.Shrink(c.frame) // the wait may be long
			c.waitForAlarm(0)
		}
		c.awaitHeld()
		c.paceReads(unread)
		if c.idles && c.rest() {
			return errIdle
		}
		if need, err = c.reserveFrame(need); err != nil {
			return err
		}
		if err := c.receive(need); err != nil {
			return err
		}
	}
}

// reportRead counts the bytes that were read since the last call.
func (c *Conn) reportRead() {
	c.stats.bytesRead.Add(c.In.Total - c.reported)
	c.reported = c.In.Total
}

// receive waits for more bytes, with room for need unread ones, and meanwhile serves RunOnReader
// and End. After StopForAlarm it returns without any.
func (c *Conn) receive(need int) error {
	for {
		if err := c.attend(); err != nil || c.blockDue.Load() {
			return err
		}
		var err error
		if len(c.Direct) > 0 {
			var n int
			n, err = c.In.ReadTo(c.Direct)
			c.Direct = c.Direct[n:]
			c.Account.Arrived(n)
		} else if c.frame > 0 {
			had := len(c.In.Unread())
			err = c.In.Fill(need)
			c.Account.Arrived(len(c.In.Unread()) - had)
		} else {
			err = c.In.Fill(need)
		}
		if err == nil {
			now := time.Now()
			c.lastRead.Store(clock.Steady(now))
			c.received.Store(c.In.Total)
			c.reads.Store(c.reads.Load() + 1)
			c.takeTurn(now)
			return nil
		}
		if cause := c.attend(); cause != nil {
			return cause
		}
		if !isTimeout(err) {
			return err
		}
	}
}

// attend runs the functions passed to RunOnReader, or returns the cause passed to End.
func (c *Conn) attend() error {
	c.mu.Lock()
	cause, list := c.cause, c.attention
	c.attention = nil
	if cause == nil && len(list) > 0 {
		// Under mu, so that a later wake-up is not lost.
		c.SetReadDeadline(time.Time{})
	}
	c.mu.Unlock()
	if cause != nil {
		return cause
	}
	for _, f := range list {
		f()
	}
	return nil
}

// RunOnReader makes the reader call f between two reads: at once with wake, otherwise after the
// next read. f is dropped if the connection ends first. Any goroutine may call it.
func (c *Conn) RunOnReader(f func(), wake bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attention = append(c.attention, f)
	if wake && c.cause == nil {
		c.wake()
	}
}

// Ending is closed by End. Every wait on behalf of the connection must also wait for it.
func (c *Conn) Ending() <-chan struct{} { return c.interrupt }

// Cause returns the error that was passed to End, or nil.
func (c *Conn) Cause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

// abort drops the connection without telling the client, even during Client.Goodbye. It never
// blocks.
func (c *Conn) abort() { c.abortFor(errAborted) }

// abortFor is abort with a cause that wraps errAborted.
func (c *Conn) abortFor(cause error) {
	c.End(cause)
	c.Break()
}

// End makes the reader end the connection and pass cause to Client.Goodbye. The first cause wins.
// Any goroutine may call it; it never blocks.
func (c *Conn) End(cause error) {
	if h := c.publishBuffer.Load(); h != nil {
		defer h.hurry(cause)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return
	}
	c.cause = cause
	close(c.interrupt)
	c.wake()
}

// Interrupted reports whether End was called.
func (c *Conn) Interrupted() bool { return tasks.Closed(c.interrupt) }

// alarm returns the alarm that blocks the connection's publishers, or nil.
func (c *Conn) alarm() *alarm {
	if c.Streaming {
		return c.srv.severe.Load()
	}
	return c.srv.alarm.Load()
}

// published makes the reader stop after this chunk if an alarm is raised.
func (c *Conn) published() {
	if c.Alarmed() && !c.Paced {
		c.StopForAlarm()
	}
}

// waitForAlarm stops reading until the alarm is over. The rest of the read chunk was handled, so at
// most one buffer of messages gets in after an alarm. frame is the size of the next frame, or 0.
func (c *Conn) waitForAlarm(frame int) {
	c.blockDue.Store(false)
	a := c.alarm()
	if frame > mildFrame {
		a = c.srv.alarm.Load()
	}
	if a == nil {
		return
	}
	c.client.Blocked(a.reason)
	c.Log.Info("publishing connection blocked", "reason", a.reason)
	c.blocked.Store(true)
	c.Suspend()
	select {
	case <-a.cleared:
		c.alarmOver()
	case <-c.interrupt:
	}
	c.Resume()
	c.blocked.Store(false)
}

// Suspend stops the heartbeat timeout, the leases and the consumer timeouts until Resume. Call it
// before blocking the reader, because the client's answers then stay unread. Calls may overlap.
func (c *Conn) Suspend() {
	c.paused.Add(1)
	c.ackClock.Stop()
}

// Resume undoes one Suspend.
func (c *Conn) Resume() {
	c.lastRead.Store(clock.Steady(time.Now()))
	c.ackClock.Start()
	c.paused.Add(-1)
}

func isTimeout(err error) bool {
	ne, ok := errors.AsType[net.Error](err)
	return ok && ne.Timeout()
}

// isDisconnect reports whether err is just the end of the byte stream.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) || isReset(err)
}

// logEnd logs the end of the connection. Ordinary ends are logged at debug level.
func (c *Conn) logEnd(err error) {
	log := c.Log.With("user", c.UserName(), "vhost", c.VHost, "name", c.Name, "duration", time.Since(c.born).Round(time.Millisecond))
	switch {
	case errors.Is(err, ErrClosedByClient), errors.Is(err, errAborted), errors.Is(err, ErrWrongProtocol), c.user == nil && isDisconnect(err):
		log.Debug("connection ended", "cause", err)
	case isDisconnect(err):
		log.Warn("client closed the connection without connection.close", "cause", err)
	case c.failedBeforeLogin(err):
		log.Warn(HandshakeFailed, "listener", c.Local.String(), "cause", err)
	default:
		log.Warn("connection closed", "cause", err)
		if c.user != nil { // refuseLogin has noted the others that matter
			c.Failed(err)
		}
	}
}

// UserName returns the name of the user, empty before the login.
func (c *Conn) UserName() string {
	if c.user == nil {
		return ""
	}
	return c.user.Name
}

func isReset(err error) bool {
	return syserr.Is(err, syscall.ECONNRESET, syscall.EPIPE)
}

// Clock returns the time by which messages are stamped and expire.
func (c *Conn) Clock() *clock.Clock { return c.opts.Clock }
