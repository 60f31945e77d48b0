package amqp10

import (
	"errors"
	"math"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
)

// conn is the 1.0 state of a connection. It implements frontend.Client. The reader owns its fields
// unless noted.
type conn struct {
	*frontend.Conn
	handleMax uint32 // the highest handle of a link; set by the handshake

	opts      *Options
	container string      // likewise
	refused   bool        // the handshake has failed at the client's open
	nameless  bool        // that open had no properties
	opened    atomic.Bool // the server has sent its open

	sessions map[uint16]*session // changed with the outbox locked
	last     *session            // of the previous frame
	dirty    []*session          // those that handled frames since the last Flush
	serial   bool                // see span.go; it changes only while no worker runs

	declared atomic.Uint64 // counts transactions
	overrun  atomic.Int64  // bytes of transfers since the current alarm began
	unsent   atomic.Int64  // bytes of management responses that wait for credit

	// The outbox guards the rest.
	head       []byte // scratch space for deliveries
	backlogged int64  // bytes in the backlogs of all sessions
	closing    bool   // no link takes more messages
}

// maxBuffered bounds backlogged.
func (c *conn) maxBuffered() int64 { return 2 * (c.Options().MaxMessageSize + maxSections) }

// performative is a frame without a payload.
type performative interface {
	Append(b []byte, channel uint16) []byte
}

func (c *conn) send(channel uint16, p performative) {
	c.Out.Lock()
	defer c.Out.UnlockAndWrite()
	c.sendLocked(channel, p)
}

func (c *conn) sendLocked(channel uint16, p performative) {
	c.Out.AppendOwed(func(b []byte) []byte { return p.Append(b, channel) })
}

// Parse implements frontend.Client.
func (c *conn) Parse() (need int, err error) {
	var f wire10.Frame
	for {
		data := c.In.Unread()
		n, err := wire10.ParseFrame(data, c.opts.FrameMax, &f)
		if err != nil {
			return 0, failure(framingError, "%v", err)
		}
		if n > len(data) {
			return n, nil
		}
		c.In.Consume(n)
		if err := c.frame(&f, data[:n]); err != nil {
			return 0, err
		}
	}
}

func (c *conn) frame(f *wire10.Frame, whole []byte) error {
	switch {
	case f.Code == 0:
		return nil
	case f.Code == wire10.CodeClose:
		return frontend.ErrClosedByClient
	case f.Code == wire10.CodeBegin:
		return c.begin(f)
	case f.Code == wire10.CodeOpen, f.Code > wire10.CodeClose:
		return failure(illegalState, "performative %#x on an open connection", f.Code)
	}
	s := c.last
	if s == nil || s.id != f.Channel {
		s = c.sessions[f.Channel]
	}
	if s == nil || s.left {
		return failure(illegalState, "channel %d has no session", f.Channel)
	}
	c.last, s.left = s, f.Code == wire10.CodeEnd
	if c.declared.Load() > 0 && !c.serial && spans(f) {
		c.pause(c.waitForWorkers)
		c.serial = true
	}
	if s.busy.Load() && s.keep(whole, nil) {
		return nil
	}
	if !s.dirty {
		s.dirty, c.dirty = true, append(c.dirty, s)
	}
	switch err := s.frame(f); {
	case err == nil:
	case err == errMustWait:
		s.start(whole, nil)
	case errors.Is(err, frontend.ErrEnding):
		return c.Cause()
	default:
		s.start(nil, func() { s.end(err) })
	}
	return nil
}

func (c *conn) begin(f *wire10.Frame) error {
	var b wire10.BeginSession
	switch err, old := b.Decode(f.Fields), c.sessions[f.Channel]; {
	case err != nil:
		return malformed(err)
	case f.Channel > c.ChannelMax:
		return failure(framingError, "channel %d is above channel-max %d", f.Channel, c.ChannelMax)
	case old != nil && !old.left:
		return failure(illegalState, "channel %d has a session already", f.Channel)
	case old != nil:
		c.pause(old.wait)
	}
	s := &session{conn: c, id: f.Channel, links: make(map[uint32]*link), received: b.NextOutgoingID}
	s.window = window{incoming: b.NextOutgoingID, granted: b.NextOutgoingID, room: b.IncomingWindow, remoteOutgoing: b.OutgoingWindow}
	var err error
	if s.ch, err = c.OpenChannel(s.id, s); err != nil {
		return err
	}
	s.ch.Deliveries.RunBy(&s.clock)
	c.Out.Lock()
	defer c.Out.UnlockAndWrite()
	c.sessions[s.id], c.last = s, s
	c.sendLocked(s.id, &wire10.BeginSession{RemoteChannel: wire10.Some(uint32(s.id)), IncomingWindow: incomingWindow,
		OutgoingWindow: math.MaxInt32, HandleMax: c.handleMax})
	return nil
}

// Flush implements frontend.Client.
func (c *conn) Flush() {
	for _, s := range c.dirty {
		if s.dirty = false; !s.busy.Load() {
			s.flush(len(c.dirty) == 1)
		}
	}
	clear(c.dirty)
	if c.dirty = c.dirty[:0]; c.Out.Crowded() {
		c.pause(func() { c.Out.WaitForRoom(c.Ending()) })
	}
}

// pause lets the reader wait.
func (c *conn) pause(wait func()) {
	c.pushAll()
	c.Suspend()
	defer c.Resume()
	wait()
}

// pushAll pushes the pending messages of the sessions that the reader owns.
func (c *conn) pushAll() {
	for _, s := range c.dirty {
		if s.busy.Load() {
			continue
		}
		for _, in := range s.touched {
			if in.pub != nil {
				in.pub.Push(false)
			}
		}
	}
}

// maxOverrun is how many bytes may arrive during an alarm before the server stops reading. They
// were on their way when the window closed, or the client ignores it.
const maxOverrun = 2 << 20

// noteOverrun counts a transfer during an alarm. The first one arranges for the windows to reopen.
func (c *conn) noteOverrun(size int64) {
	total := c.overrun.Add(size)
	if total > maxOverrun {
		c.StopForAlarm()
	}
	if total > size {
		return
	}
	c.AfterAlarm(func() {
		c.overrun.Store(0)
		for _, s := range c.sessions {
			s.run(func() { s.hold(false) })
		}
	})
}

// Blocked implements frontend.Client. The client knows already, by its closed window.
func (*conn) Blocked(string) {}

// SendHeartbeat implements frontend.Client.
func (c *conn) SendHeartbeat() {
	if c.opened.Load() {
		c.Out.Send([]byte(wire10.Heartbeat))
	}
}

func (c *conn) waitForWorkers() {
	for _, s := range c.sessions {
		s.wait()
	}
}

// Release implements frontend.Client.
func (c *conn) Release() {
	c.waitForWorkers()
	c.End(frontend.ErrEnding)
	c.Out.Lock()
	c.closing = true // what one session requeues must not go to the next
	c.Out.UnlockAndWrite()
	for _, s := range c.sessions {
		s.stop()
	}
}
