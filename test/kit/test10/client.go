// Package test10 is a client of AMQP 1.0 for tests that need control over each frame. It has one
// session, reads only within its methods, and allocates nothing for a message.
package test10

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// Client is one connection, for one goroutine. Frames are written by the next method that reads.
type Client struct {
	net.Conn
	Out    []byte // frames to write
	Window uint32 // the incoming window that Flow announces
	Held   bool   // the server has closed its incoming window

	in, unread, message      []byte
	sent, received, delivery uint32 // ids of the next transfers and of the next own delivery
	handles                  uint32
}

// Dial logs in with the user's name as the password, and begins a session.
func Dial(address, user string) (*Client, error) {
	nc, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return Login(nc, "PLAIN", plain(user))
}

func plain(user string) []byte { return []byte("\x00" + user + "\x00" + user) }

// Login is Dial with any SASL mechanism on an open socket, which it closes after an error.
func Login(nc net.Conn, mechanism string, response []byte) (*Client, error) {
	c := &Client{Conn: nc, Out: handshake(mechanism, response), Window: math.MaxInt32}
	if _, err := c.Await(wire10.CodeBegin); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return c, nil
}

// Handshake returns all that Dial sends.
func Handshake(user string) []byte { return handshake("PLAIN", plain(user)) }

func handshake(mechanism string, response []byte) []byte {
	b := (&wire10.SASLInit{Mechanism: mechanism, Response: response}).Append([]byte(wire10.HeaderSASL), 0)
	b = (&wire10.Open{ContainerID: "test", FrameMax: frameMax, ChannelMax: 7}).Append(append(b, wire10.HeaderAMQP...), 0)
	return (&wire10.BeginSession{HandleMax: math.MaxUint32}).Append(b, 0)
}

const frameMax = 64 << 10

// Flush writes Out.
func (c *Client) Flush() error {
	_ = c.SetDeadline(time.Now().Add(time.Minute)) // a closed socket fails the write, too
	_, err := c.Write(c.Out)
	c.Out = c.Out[:0]
	return err
}

// Next returns a frame that is valid until the next call. A detach, end or close with an error
// returns that *wire10.Error.
func (c *Client) Next() (f wire10.Frame, err error) {
	for f.Code == 0 {
		if len(c.unread) >= len(wire10.HeaderAMQP) && string(c.unread[:4]) == "AMQP" {
			c.unread = c.unread[len(wire10.HeaderAMQP):]
		}
		n, err := wire10.ParseFrame(c.unread, frameMax, &f)
		if n > len(c.unread) {
			n, err = 0, c.fill(n)
		}
		if c.unread = c.unread[n:]; err != nil {
			return f, err
		}
	}
	var detach wire10.Detach
	var end wire10.End
	switch f.Code {
	case wire10.CodeTransfer:
		c.received++
	case wire10.CodeFlow:
		var flow wire10.Flow
		err = flow.Decode(f.Fields)
		c.Held = flow.IncomingWindow == 0
	case wire10.CodeDetach:
		err = detach.Decode(f.Fields)
	case wire10.CodeEnd, wire10.CodeClose:
		err = end.Decode(f.Fields)
	}
	if e := cmp.Or(detach.Error, end.Error); e != nil {
		return f, e
	}
	return f, err
}

func (c *Client) fill(need int) error {
	if err := c.Flush(); err != nil {
		return err
	}
	if need > len(c.in) || c.received > 0 && len(c.in) < frameMax {
		c.in = make([]byte, max(need, 2*len(c.in), 512))
	}
	have := copy(c.in, c.unread)
	n, err := c.Read(c.in[have:])
	c.unread = c.in[:have+n]
	return err
}

// Await skips frames up to one with this performative.
func (c *Client) Await(code byte) (f wire10.Frame, err error) {
	for f.Code != code && err == nil {
		f, err = c.Next()
	}
	return f, err
}

// Attach gives a its handle and name, and returns the handle once the server has accepted the link.
func (c *Client) Attach(a wire10.Attach) (uint32, error) {
	c.handles++
	a.Handle, a.Name = c.handles, cmp.Or(a.Name, fmt.Sprint("link ", c.handles))
	c.Out = a.Append(c.Out, 0)
	f, err := c.Await(wire10.CodeAttach)
	if err == nil {
		err = a.Decode(f.Fields)
	}
	if err == nil && a.Source == nil && a.Target == nil {
		_, err = c.Await(wire10.CodeDetach)
	} else if err == nil && a.Receiver {
		_, err = c.Await(wire10.CodeFlow)
	}
	return c.handles, err
}

// Flow grants credit to a link that has delivered count messages.
func (c *Client) Flow(handle, count, credit uint32, drain bool) {
	c.Out = (&wire10.Flow{NextIncomingID: wire10.Some(c.received), IncomingWindow: c.Window, NextOutgoingID: c.sent,
		Handle: wire10.Some(handle), DeliveryCount: wire10.Some(count), Credit: wire10.Some(credit), Drain: drain}).Append(c.Out, 0)
}

// Send adds a message in as many frames like t as it needs. It does not wait for credit.
func (c *Client) Send(t wire10.Transfer, message []byte) {
	t.DeliveryID = wire10.Some(c.delivery)
	c.delivery++
	for part := range slices.Chunk(message, frameMax-100) {
		message = message[len(part):]
		t.More = len(message) > 0
		c.Out = append(t.Append(c.Out, 0, len(part)), part...)
		c.sent++
	}
}

// Outcome returns the next disposition.
func (c *Client) Outcome() (d wire10.Disposition, err error) {
	f, err := c.Await(wire10.CodeDisposition)
	if err == nil {
		err = d.Decode(f.Fields)
	}
	return d, err
}

// Receive returns the next delivery, which is valid until the next call.
func (c *Client) Receive() (id uint32, message []byte, err error) {
	c.message = c.message[:0]
	for t := (wire10.Transfer{More: true}); t.More && err == nil; id = t.DeliveryID.N {
		var f wire10.Frame
		if f, err = c.Await(wire10.CodeTransfer); err == nil {
			c.message, err = append(c.message, f.Payload...), t.Decode(f.Fields)
		}
	}
	return id, c.message, err
}

// Settle adds a disposition.
func (c *Client) Settle(first, last uint32, state wire10.State) {
	c.Out = (&wire10.Disposition{Receiver: true, First: first, Last: last, Settled: true, State: state}).Append(c.Out, 0)
}
