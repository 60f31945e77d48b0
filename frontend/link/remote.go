package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Bounds of a remote connection.
const (
	callTimeout  = time.Minute
	closeTimeout = 2 * time.Second
	// The reader pauses, for all channels, while the sources hold more than maxUnread bytes.
	maxUnread = 32 << 20
	// maxUnsentAcks ends the sources of a broker that delivers but does not read.
	maxUnsentAcks = 1 << 20
	// Publish waits while more than maxUnsent bytes are queued for the socket.
	maxUnsent        = 1 << 20
	minRead, maxRead = 4 << 10, 512 << 10
)

var (
	errNoAnswer   = errors.New("the broker does not answer")
	errNotReading = errors.New("the broker delivers messages but reads no acknowledgements")
	errNotAMQP    = errors.New("the other end does not speak AMQP 0-9-1, or expects TLS")
	errReturned   = errors.New("the destination has returned one of several messages that look alike")
)

// remoteConn is a client of AMQP 0-9-1. One goroutine reads and one writes, so no caller blocks in
// the socket, and a cancelled call leaves no partial frame.
type remoteConn struct {
	// These do not change after the handshake.
	uri        URI
	socket     net.Conn
	stream     net.Conn // socket, or TLS over it
	properties wire.Table
	frameMax   uint32
	channelMax uint16
	heartbeat  time.Duration
	life       context.Context // ends, under mu, with the connection
	kill       context.CancelCauseFunc
	running    sync.WaitGroup
	queued     chan struct{} // tells the writer that out has grown

	// The reader owns these. Messages point into the buffer behind in, so it is never reused.
	in       []byte // unparsed
	lastRead int

	calling chan struct{} // a lock, held during Call
	control *channel      // of Call; nil before the first

	mu         sync.Mutex // guards the rest, and all channels
	room       condition  // out or unread has shrunk
	out        []byte
	unread     int
	paused     time.Time // when the reader last had to wait for the sources
	unsentAcks int       // messages whose acknowledgements are in out
	blocked    string
	closing    bool
	channels   map[uint16]*channel
	lastID     uint16
}

func (c *remoteConn) URI() URI                     { return c.uri }
func (c *remoteConn) ServerProperties() wire.Table { return c.properties }
func (c *remoteConn) Done() <-chan struct{}        { return c.life.Done() }
func (c *remoteConn) Err() error                   { return context.Cause(c.life) }

// LocalAddress returns this end's address of a connection to another broker, and otherwise "".
func LocalAddress(c Conn) string {
	if remote, ok := c.(*remoteConn); ok {
		return remote.socket.LocalAddr().String()
	}
	return ""
}

func (c *remoteConn) Close() {
	c.mu.Lock()
	c.send(0, &wire.ConnectionClose{ReplyCode: wire.ReplySuccess, ReplyText: "Goodbye"})
	c.closing = true
	c.endChannels(errClosed)
	c.mu.Unlock()
	defer time.AfterFunc(closeTimeout, func() { c.fail(errClosed) }).Stop()
	c.running.Wait()
}

func (c *remoteConn) fail(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kill(why)
	c.closing = true
	c.endChannels(why)
	c.socket.Close()
}

func (c *remoteConn) endChannels(why error) {
	for _, ch := range c.channels {
		ch.end(why)
	}
	clear(c.channels)
}

// send queues a method. mu is held.
func (c *remoteConn) send(channel uint16, m wire.Method) {
	if !c.closing {
		c.out = wire.AppendMethod(c.out, channel, m)
		signal(c.queued)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *remoteConn) write() error {
	beat := time.Tick(c.heartbeat / 2) // nil without heartbeats
	var b []byte
	for {
		select {
		case <-c.life.Done():
			return c.Err()
		case <-beat:
			b = wire.AppendHeartbeat(nil) // this also frees the buffer of a past burst
		case <-c.queued:
			c.mu.Lock()
			b, c.out, c.unsentAcks = c.out, b[:0], 0
			c.room.wake()
			c.mu.Unlock()
		}
		if _, err := c.stream.Write(b); err != nil {
			return err
		}
		if cap(b) > 4*maxUnsent {
			b = nil
		}
	}
}

// fill reads once. The buffers grow and shrink with the traffic.
func (c *remoteConn) fill() error {
	if cap(c.in)-len(c.in) < minRead/2 {
		c.in = append(make([]byte, 0, 2*len(c.in)+min(max(8*c.lastRead, minRead), maxRead)), c.in...)
		c.lastRead = 0
	}
	if c.heartbeat > 0 {
		_ = c.socket.SetReadDeadline(time.Now().Add(2 * c.heartbeat)) // Read reports a closed socket
	}
	n, err := c.stream.Read(c.in[len(c.in):cap(c.in)])
	c.in, c.lastRead = c.in[:len(c.in)+n], max(c.lastRead, n)
	switch {
	case n > 0:
		return nil
	case errors.Is(err, io.EOF):
		return errors.New("the broker closed the socket")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the broker sent no heartbeat for %v", 2*c.heartbeat)
	}
	return err
}

func (c *remoteConn) read() error {
	for {
		err := c.parse()
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Connection {
			_ = c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
			_, _ = c.stream.Write(wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{})) // a courtesy
		}
		if err == nil {
			err = c.fill()
		}
		if err != nil {
			return err
		}
	}
}

// parse handles the complete frames, and waits until there is room for more.
func (c *remoteConn) parse() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		f, n, err := wire.ParseFrame(c.in, c.frameMax)
		c.in = c.in[n:]
		switch {
		case err != nil:
		case n == 0:
			return c.room.wait(c.life, &c.mu, func() bool { return c.unread <= maxUnread })
		case f.Channel == 0 && f.Type == wire.FrameMethod:
			err = c.handle(f.Payload)
		case c.channels[f.Channel] != nil:
			err = c.channels[f.Channel].handle(f)
		}
		if err != nil {
			return err
		}
	}
}

func (c *remoteConn) handle(payload []byte) error {
	m, err := wire.ParseMethod(payload)
	switch m := m.(type) {
	case *wire.ConnectionBlocked:
		c.blocked = m.Reason
	case *wire.ConnectionUnblocked:
		c.blocked = ""
	case *wire.ConnectionClose:
		return &wire.Error{Code: m.ReplyCode, Text: m.ReplyText, Connection: true}
	case *wire.ConnectionCloseOk:
		return errClosed
	}
	return err
}

// open opens ch and calls the given methods on it. mu is held, except while it waits.
func (c *remoteConn) open(ctx context.Context, ch *channel, setup ...wire.Method) error {
	switch {
	case c.Err() != nil:
		return c.Err()
	case c.closing:
		return errClosed
	case len(c.channels) >= int(c.channelMax):
		return fmt.Errorf("the broker allows only %d channels on a connection", c.channelMax)
	}
	for ch.id == 0 || c.channels[ch.id] != nil {
		c.lastID = c.lastID%c.channelMax + 1
		ch.id = c.lastID
	}
	ch.conn, c.channels[ch.id] = c, ch
	for _, m := range append([]wire.Method{&wire.ChannelOpen{}}, setup...) {
		if _, err := ch.call(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (c *remoteConn) Call(ctx context.Context, m wire.Method) (wire.Method, error) {
	select {
	case c.calling <- struct{}{}:
		defer func() { <-c.calling }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.control == nil || c.control.err != nil {
		ch := new(channel)
		if err := c.open(ctx, ch); err != nil {
			return nil, err
		}
		c.control = ch
	}
	return c.control.call(ctx, m)
}
