package amqp091

import (
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// refusal is a handshake error after which the socket stays open for Options.LoginDelay. The client
// is told only if it wraps a *wire.Error.
type refusal struct{ err error }

func (r *refusal) Error() string { return r.err.Error() }
func (r *refusal) Unwrap() error { return r.err }

func refuse(format string, args ...any) error { return &refusal{fmt.Errorf(format, args...)} }

// Goodbye implements frontend.Client.
func (c *conn) Goodbye(err error) {
	timeout := c.Options().CloseTimeout
	if c.Heartbeat > 0 {
		timeout = min(timeout, c.Heartbeat)
	}
	wireErr, isWire := errors.AsType[*wire.Error](err)
	var refused *refusal
	switch {
	case errors.Is(err, frontend.ErrClosedByClient):
		c.answer(0, &wire.ConnectionCloseOk{})
		c.linger(timeout, false)
	case errors.As(err, &refused):
		if isWire {
			c.sendClose(wireErr)
			c.linger(c.Options().LoginDelay, true)
		} else {
			c.DelayRefusal()
		}
	case isWire:
		c.sendClose(wireErr)
		c.linger(timeout, true)
	}
}

func (c *conn) sendClose(e *wire.Error) {
	c.send(0, &wire.ConnectionClose{
		ReplyCode: e.Code, ReplyText: e.Text, ClassID: e.Method.Class(), MethodID: e.Method.Method(),
	})
}

// Release implements frontend.Client.
func (c *conn) Release() {
	for _, ch := range c.channels {
		ch.wait()
		ch.release()
	}
	c.channels, c.last, c.dirty = nil, nil, nil
	c.direct, c.Direct = directFrame{missing: len(c.Direct)}, nil // frees the body
}

// linger reads and drops what the client still sends until it closes the socket, or until
// connection.close-ok when closeOk is set, but at most for timeout. Closing a socket at once could
// destroy what was written to it.
func (c *conn) linger(timeout time.Duration, closeOk bool) {
	// This replaces the expired deadline that End may have set.
	c.SetReadDeadline(time.Now().Add(timeout))
	skip := c.direct.missing // bytes of a frame that are still to come
	need := wire.FrameOverhead
	for {
		data := c.In.Unread()
		used := 0
		for {
			n := min(skip, len(data)-used)
			skip -= n
			used += n
			rest := data[used:]
			if skip > 0 || len(rest) < wire.FrameHeaderLen {
				break
			}
			typ, channel, size := wire.ParseFrameHeader(rest)
			if typ != wire.FrameMethod || channel != 0 || size > maxCloseSize {
				skip = int(size) + wire.FrameOverhead
				continue
			}
			if len(rest) < int(size)+wire.FrameOverhead {
				need = int(size) + wire.FrameOverhead
				break
			}
			skip = int(size) + wire.FrameOverhead
			switch key, _ := wire.ParseMethodKey(rest[wire.FrameHeaderLen:][:size]); key {
			case wire.KeyConnectionCloseOk:
				if closeOk {
					return
				}
			case wire.KeyConnectionClose:
				c.send(0, &wire.ConnectionCloseOk{}) // both sides closed at the same time
			}
		}
		c.In.Consume(used)
		if err := c.In.Fill(need); err != nil {
			return
		}
		need = wire.FrameOverhead
	}
}

// maxCloseSize is more than the payload of a connection.close can take.
const maxCloseSize = 512
