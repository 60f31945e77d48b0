package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/tasks"
)

var (
	errNoAnswer   = errors.New("the broker does not answer")
	errNotReading = errors.New("the broker delivers messages but reads no acknowledgements")
	errNotAMQP    = errors.New("the other end does not speak AMQP 0-9-1, or expects TLS")
	errReturned   = errors.New("the destination has returned one of several messages that look alike")
)

// remoteConn is a client of AMQP 0-9-1.
type remoteConn struct {
	line
	// These do not change after the handshake.
	frameMax   uint32
	channelMax uint16

	calling chan struct{} // a lock, held during Call
	control *channel      // of Call; nil before the first

	// mu guards the rest, and all channels.
	blocked  string
	channels map[uint16]*channel
	lastID   uint16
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
		tasks.Signal(c.queued)
	}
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
		// RabbitMQ sends properties in one frame, even beyond frame_max. Failing for that would
		// return the window again and again.
		f, n, err := wire.ParseFrame(c.in, maxUnread)
		c.in = c.in[n:]
		switch {
		case err != nil:
		case n == 0:
			return c.room.wait(c.life, &c.mu, c.mayRead)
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
		return fmt.Errorf("%w: its channel_max is %d", ErrNoChannel, c.channelMax)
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
