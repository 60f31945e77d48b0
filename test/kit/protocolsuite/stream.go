package protocolsuite

import (
	"io"
	"math"
	"net"
	"slices"
	"time"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/frontend"
)

// Stream drives p, which must speak the stream protocol, with raw frames.
func Stream(p frontend.Protocol) Driver {
	return Driver{Title: p.Names().Title, Protocol: p, Streams: true, Dial: func(n *Node, user string) (Client, error) {
		nc, err := n.connect(p)
		if err != nil {
			return nil, err
		}
		c := &streamClient{nc: nc}
		c.out = streamLogin(user)
		if err := c.call(ws.Open, "/"); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}}
}

func streamLogin(user string) (b []byte) {
	mechanism, response := sasl(user)
	b = ws.AppendFrame(nil, ws.PeerProperties, uint32(0))
	b = ws.AppendFrame(b, ws.SASLAuthenticate, uint32(0), mechanism, response)
	b = ws.AppendFrame(b, ws.Tune, uint32(0), uint32(0))
	return b
}

type streamClient struct {
	nc      net.Conn
	in, out []byte
	streams []string  // by publisher id
	entries ws.Reader // the rest of the last chunk
}

// await writes out, and then skips frames up to the wanted one.
func (c *streamClient) await(want ws.Key) (ws.Frame, error) {
	_ = c.nc.SetDeadline(time.Now().Add(Patience)) // a closed socket fails the write, too
	_, err := c.nc.Write(c.out)
	for c.in, c.out = c.in[:0], c.out[:0]; err == nil; {
		f, n, malformed := ws.ParseFrame(c.in, math.MaxInt32)
		switch have := len(c.in); {
		case n > have:
			c.in = slices.Grow(c.in, n-have)[:n]
			_, err = io.ReadFull(c.nc, c.in[have:])
		case malformed != nil || f.Key == want:
			return f, malformed
		case f.Key == ws.PublishError:
			f.Take(1 + 4 + 8)
			err = ws.Code(f.Uint16())
		default:
			c.in = c.in[:0]
		}
	}
	return ws.Frame{}, err
}

func (c *streamClient) call(key ws.Key, fields ...any) error {
	c.out = ws.AppendFrame(c.out, key, append([]any{uint32(0)}, fields...)...)
	f, err := c.await(key | ws.Response)
	if _, code := f.Uint32(), ws.Code(f.Uint16()); err == nil && code != ws.OK {
		return code
	}
	return err
}

func (c *streamClient) Publish(stream string, body []byte, n int) error {
	id := slices.Index(c.streams, stream)
	if id < 0 {
		id, c.streams = len(c.streams), append(c.streams, stream)
		if err := c.call(ws.DeclarePublisher, uint8(id), "", stream); err != nil {
			return err
		}
	}
	for i := range n {
		c.out = ws.AppendPublish(c.out, uint8(id), uint64(i), body)
	}
	for n > 0 {
		f, err := c.await(ws.PublishConfirm)
		if err != nil {
			return err
		}
		f.Uint8()
		n -= f.Count(8)
	}
	return nil
}

func (c *streamClient) Consume(stream string, prefetch uint16) error {
	if prefetch == 0 {
		prefetch = math.MaxUint16
	}
	return c.call(ws.Subscribe, uint8(0), stream, ws.Start{Kind: ws.FromFirst}, prefetch)
}

func (c *streamClient) Receive() (Message, error) {
	if len(c.entries.Rest) == 0 {
		f, err := c.await(ws.Deliver)
		if err != nil {
			return Message{}, err
		}
		_, _, c.entries.Rest = f.Deliver()
	}
	return Message{Body: c.entries.Entry().Message()}, nil
}

// Settle gives credit for one more chunk, with the next Receive that waits.
func (c *streamClient) Settle(bool) error {
	c.out = ws.AppendFrame(c.out, ws.Credit, uint8(0), uint16(1))
	return nil
}

func (c *streamClient) Close() { _ = c.nc.Close() }
