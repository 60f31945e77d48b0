package perf

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// Sizes of a connection's buffers in bytes.
const (
	maxFrame      = 128 << 10 // what is negotiated at most, RabbitMQ's default
	maxReadBuffer = 512 << 10
	minReadBuffer = 2 * wire.FrameMinSize
	readBudget    = 256 << 20 // of all connections together
)

// handshakeTimeout bounds connecting and each method call.
const handshakeTimeout = 30 * time.Second

// conn is a client connection. One goroutine reads; any may call send.
type conn struct {
	socket   net.Conn
	name     string // for messages: what it is and where it goes
	frameMax uint32
	channels uint16 // channel-max
	stream   bool   // it speaks the stream protocol
	mqtt     bool

	amqp10  bool
	session wire10.BeginSession // as the broker began it

	cancels int                     // basic.cancel frames to expect, for queues that the client has deleted itself
	blocked *wire.ConnectionBlocked // came during call and was not taken back; nil if none did

	buf        []byte // what was read; frames are parsed in place
	start, end int    // unparsed part of buf
}

// bufferSizes returns the read buffer and the frame-max for a connection when there are n of them.
func bufferSizes(n int) (read int, frameMax uint32) {
	read = max(min(readBudget/max(n, 1), maxReadBuffer), minReadBuffer)
	return read, uint32(min(read/2, maxFrame))
}

// dial connects, logs in and opens the virtual host. A busy connection needs no heartbeats.
func dial(ctx context.Context, e endpoint, name string, read int, frameMax uint32) (*conn, error) {
	name = name + " to " + e.address
	d := net.Dialer{Timeout: handshakeTimeout}
	var socket net.Conn
	var err error
	if e.delay > 0 {
		socket, err = dialLong(ctx, &d, e.address, e.delay)
	} else {
		socket, err = d.DialContext(ctx, "tcp", e.address)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if e.secure != "" {
		socket = tls.Client(socket, &tls.Config{ServerName: e.secure}) // handshakes on first write
	}
	c := &conn{socket: socket, name: name, stream: e.stream, mqtt: e.mqtt, amqp10: e.amqp10, buf: make([]byte, read)}
	stop := context.AfterFunc(ctx, func() { _ = socket.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := c.handshake(e, frameMax); err != nil {
		socket.Close()
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

func (c *conn) handshake(e endpoint, frameMax uint32) error {
	if c.mqtt {
		return c.handshakeMQTT(e)
	}
	if c.amqp10 {
		return c.handshake10(e, frameMax)
	}
	if c.stream {
		return c.streamHandshake(e)
	}
	if err := c.send([]byte(wire.ProtocolHeader)); err != nil {
		return err
	}
	if _, err := c.expect(0, wire.KeyConnectionStart); err != nil {
		return fmt.Errorf("no AMQP 0-9-1 broker: %w", err)
	}
	m, err := c.call(0, wire.PlainLogin("brokerctl perf", c.name, e.user, e.password), wire.KeyConnectionTune)
	if err != nil {
		return fmt.Errorf("logging in as %q: %w", e.user, err)
	}
	tune := m.(*wire.ConnectionTune)
	if tune.FrameMax != 0 {
		frameMax = min(frameMax, tune.FrameMax)
	}
	c.frameMax, c.channels = frameMax, tune.ChannelMax
	if c.channels == 0 {
		c.channels = 65535
	}
	out := wire.AppendMethod(nil, 0, &wire.ConnectionTuneOk{ChannelMax: c.channels, FrameMax: frameMax})
	out = wire.AppendMethod(out, 0, &wire.ConnectionOpen{VirtualHost: e.vhost})
	if err := c.send(out); err != nil {
		return err
	}
	if _, err := c.expect(0, wire.KeyConnectionOpenOk); err != nil {
		return fmt.Errorf("opening the virtual host %q: %w", e.vhost, err)
	}
	return nil
}

func (c *conn) send(b []byte) error {
	_, err := c.socket.Write(b)
	return err
}

// next returns the next buffered frame, if there is one. Its payload is valid until fill.
func (c *conn) next() (f wire.Frame, ok bool, err error) {
	f, n, err := wire.ParseFrame(c.buf[c.start:c.end], c.frameMax)
	c.start += n
	return f, n > 0, err
}

// growFor makes room for a frame of n bytes.
func (c *conn) growFor(n int) {
	if 2*n > len(c.buf) {
		c.buf = slices.Grow(c.buf, 2*n-len(c.buf))[:2*n]
	}
}

// fill reads once. A frame always fits, because the buffer is twice as large as frame-max.
func (c *conn) fill() error {
	if c.start > 0 {
		c.end = copy(c.buf, c.buf[c.start:c.end])
		c.start = 0
	}
	n, err := c.socket.Read(c.buf[c.end:])
	c.end += n
	if n > 0 {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return errors.New("the broker closed the socket")
	}
	return err
}

// call sends a method and waits for the answer. The caller must be the only reader.
func (c *conn) call(channel uint16, m wire.Method, answer wire.MethodKey) (wire.Method, error) {
	if err := c.send(wire.AppendMethod(nil, channel, m)); err != nil {
		return nil, err
	}
	return c.expect(channel, answer)
}

// expect reads until answer arrives on the channel. A close by the broker is a refusal.
func (c *conn) expect(channel uint16, answer wire.MethodKey) (wire.Method, error) {
	if err := c.socket.SetReadDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	defer func() { _ = c.socket.SetReadDeadline(time.Time{}) }()
	return c.await(channel, answer)
}

// frame returns the next frame, reading if necessary. The payload is valid until the next call.
func (c *conn) frame() (wire.Frame, error) {
	for {
		f, ok, err := c.next()
		if ok || err != nil {
			return f, err
		}
		if err := c.fill(); err != nil {
			return f, err
		}
	}
}

// await is expect without a time limit of its own.
func (c *conn) await(channel uint16, answer wire.MethodKey) (wire.Method, error) {
	for {
		f, err := c.frame()
		if err != nil {
			return nil, fmt.Errorf("waiting for %s: %w", answer, err)
		}
		if f.Type != wire.FrameMethod {
			continue
		}
		m, err := wire.ParseMethod(f.Payload)
		if err != nil {
			return nil, err
		}
		if err := closeError(m); err != nil {
			c.acceptClose(f.Channel, m)
			return nil, err
		}
		switch m := m.(type) {
		case *wire.ConnectionBlocked:
			c.blocked = m
		case *wire.ConnectionUnblocked:
			c.blocked = nil
		case *wire.BasicNack:
			return nil, errors.New("the broker refused the message (basic.nack)")
		case *wire.BasicGetEmpty:
			return nil, errors.New("the queue is empty: it dropped messages, or another client took them")
		case *wire.BasicCancel:
			if c.cancels--; c.cancels < 0 {
				return nil, errors.New("the broker cancelled the consumer: its queue is gone")
			}
		default:
			if f.Channel == channel && m.Key() == answer {
				return m, nil
			}
		}
	}
}

// awaitMessage reads a basic.deliver or basic.get-ok with its content and returns the delivery tag.
// The connection must have only one channel.
func (c *conn) awaitMessage(channel uint16, method wire.MethodKey) (tag uint64, err error) {
	m, err := c.await(channel, method)
	switch m := m.(type) {
	case *wire.BasicDeliver:
		tag = m.DeliveryTag
	case *wire.BasicGetOk:
		tag = m.DeliveryTag
	}
	var message content
	message.begin()
	for complete := false; !complete && err == nil; {
		var f wire.Frame
		switch f, err = c.frame(); {
		case err != nil:
		case f.Type == wire.FrameHeader:
			complete, err = message.header(f.Payload)
		case f.Type == wire.FrameBody:
			complete, err = message.body(f.Payload)
		}
	}
	return tag, err
}

// explain adds to err the name of the connection and why the broker blocks it, if it does.
func (c *conn) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case c.blocked != nil:
		return fmt.Errorf("%s is blocked by the broker (%s): %w", c.name, c.blocked.Reason, err)
	}
	return fmt.Errorf("%s: %w", c.name, err)
}

// acceptClose answers a close by the broker, on a best-effort basis.
func (c *conn) acceptClose(channel uint16, m wire.Method) {
	if m.Key() == wire.KeyChannelClose {
		_ = c.send(wire.AppendMethod(nil, channel, &wire.ChannelCloseOk{}))
	} else {
		_ = c.send(wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{}))
	}
}

// refusal is the close of a channel or connection by the broker.
type refusal struct {
	what string
	code wire.ReplyCode
	text string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("the broker closed the %s: %d %s", r.what, r.code, r.text)
}

// closeError returns a refusal if m closes a channel or the connection.
func closeError(m wire.Method) error {
	switch m := m.(type) {
	case *wire.ChannelClose:
		return &refusal{"channel", m.ReplyCode, m.ReplyText}
	case *wire.ConnectionClose:
		return &refusal{"connection", m.ReplyCode, m.ReplyText}
	}
	return nil
}

func (c *conn) openChannel(channel uint16) error {
	if channel > c.channels {
		return fmt.Errorf("%s: the broker allows %d channels per connection", c.name, c.channels)
	}
	if _, err := c.call(channel, &wire.ChannelOpen{}, wire.KeyChannelOpenOk); err != nil {
		return fmt.Errorf("%s: opening a channel: %w", c.name, err)
	}
	return nil
}

// close ends the connection gracefully within limit. The caller must be the only reader.
func (c *conn) close(limit time.Duration) error {
	defer c.socket.Close()
	deadline := time.Now().Add(limit)
	if err := c.socket.SetDeadline(deadline); err != nil {
		return err
	}
	if err := c.send(wire.AppendMethod(nil, 0, goodbye())); err != nil {
		return err
	}
	for {
		f, err := c.frame()
		if err != nil {
			return err
		}
		if k, _ := wire.ParseMethodKey(f.Payload); f.Type == wire.FrameMethod && k == wire.KeyConnectionCloseOk {
			return nil
		}
	}
}

func goodbye() *wire.ConnectionClose {
	return &wire.ConnectionClose{ReplyCode: wire.ReplySuccess, ReplyText: "Goodbye"}
}
