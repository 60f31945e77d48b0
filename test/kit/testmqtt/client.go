// Package testmqtt is an MQTT client for tests that control every packet. It has no goroutine,
// acknowledges nothing by itself, and allocates nothing for a message.
package testmqtt

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/memnet"
)

// Client is one connection. Packets that it returns are valid until it reads the next.
type Client struct {
	net.Conn
	Version wiremqtt.Version
	Connack wiremqtt.Connack

	r  *bufio.Reader
	in []byte
}

// patience bounds each read and write.
const patience = time.Minute

// Dial connects. A refusal is a *wiremqtt.Error.
func Dial(address string, m wiremqtt.Connect) (*Client, error) {
	nc, err := memnet.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return Connect(nc, m)
}

// Connect is Dial on an open socket, which it closes after an error.
func Connect(nc net.Conn, m wiremqtt.Connect) (*Client, error) {
	c := &Client{Conn: nc, Version: m.Version, r: bufio.NewReader(nc)}
	_ = c.Send(m.Append(nil)) // the server may refuse it before its end
	p, err := c.Expect(wiremqtt.TypeConnack)
	err = cmp.Or(err, c.Connack.Parse(p, c.Version))
	if err = cmp.Or(err, Failure(c.Connack.Reason, c.Connack.Properties)); err != nil {
		_ = nc.Close()
		return nil, err
	}
	c.in = nil // Connack keeps it
	return c, nil
}

// Failure returns a *wiremqtt.Error if the reason is one, and otherwise nil.
func Failure(r wiremqtt.Reason, p wiremqtt.Properties) error {
	if !r.Failed() {
		return nil
	}
	text, _ := p.Get(wiremqtt.ReasonString)
	return &wiremqtt.Error{Reason: r, Text: string(text.Data)}
}

// Send writes packets.
func (c *Client) Send(b []byte) error {
	_ = c.SetWriteDeadline(time.Now().Add(patience)) // a closed socket fails the write, too
	_, err := c.Write(b)
	return err
}

// Next reads a packet. A DISCONNECT becomes a *wiremqtt.Error.
func (c *Client) Next() (wiremqtt.Packet, error) {
	_ = c.SetReadDeadline(time.Now().Add(patience))
	for c.in = c.in[:0]; ; {
		p, size, err := wiremqtt.Split(c.in)
		have := len(c.in)
		if size <= have {
			if a := new(wiremqtt.Ack); p.Type == wiremqtt.TypeDisconnect && a.Parse(p, c.Version) == nil {
				err = Failure(a.Reason, a.Properties)
			}
			return p, err
		}
		c.in = slices.Grow(c.in, size-have)[:size]
		if _, err := io.ReadFull(c.r, c.in[have:]); err != nil {
			return wiremqtt.Packet{}, err
		}
	}
}

// Expect reads a packet, which must have the given type.
func (c *Client) Expect(t wiremqtt.Type) (wiremqtt.Packet, error) {
	p, err := c.Next()
	if err == nil && p.Type != t {
		err = fmt.Errorf("got %v %.60q, want %v", p.Type, p.Body, t)
	}
	return p, err
}

// Receive reads a PUBLISH.
func (c *Client) Receive() (m wiremqtt.Publish, _ error) {
	p, err := c.Expect(wiremqtt.TypePublish)
	err = cmp.Or(err, m.Parse(p, c.Version))
	return m, err
}

// Await reads an acknowledgement.
func (c *Client) Await(t wiremqtt.Type) (a wiremqtt.Ack, _ error) {
	p, err := c.Expect(t)
	err = cmp.Or(err, a.Parse(p, c.Version))
	return a, err
}

// Request sends a SUBSCRIBE or UNSUBSCRIBE and reads the answer.
func (c *Client) Request(s wiremqtt.Subscribe, o wiremqtt.Options, filters ...string) (a wiremqtt.Suback, _ error) {
	s.ID = 1
	for _, f := range filters {
		s.Add(f, o)
	}
	if err := c.Send(s.Append(nil, c.Version)); err != nil {
		return a, err
	}
	p, err := c.Expect(s.Type + 1)
	err = cmp.Or(err, a.Parse(p, c.Version))
	return a, err
}

// Subscribe fails unless all filters are granted.
func (c *Client) Subscribe(o wiremqtt.Options, filters ...string) error {
	a, err := c.Request(wiremqtt.Subscribe{Type: wiremqtt.TypeSubscribe}, o, filters...)
	for _, r := range a.Reasons {
		err = cmp.Or(err, Failure(wiremqtt.Reason(r), a.Properties))
	}
	return err
}
