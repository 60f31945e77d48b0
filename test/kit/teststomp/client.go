// Package teststomp is a STOMP client for tests that write their frames by hand.
package teststomp

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Client is one connection, for one goroutine. It allocates nothing per received frame.
type Client struct {
	net.Conn
	parser wirestomp.Parser
	buf    []byte
	used   int // the part of buf that is parsed
}

// New returns a client that reads frames of STOMP 1.2 from nc.
func New(nc net.Conn) *Client {
	return &Client{Conn: nc, parser: wirestomp.Parser{Version: wirestomp.V12, MaxFrame: 1 << 30}}
}

// Frame encodes a command and its headers, which head separates by "|", and a body.
func Frame(head, body string) string {
	return strings.ReplaceAll(head, "|", "\n") + "\n\n" + body + "\x00"
}

// Send writes raw bytes.
func (c *Client) Send(frames string) error {
	_ = c.SetWriteDeadline(time.Now().Add(testwait.Patience)) // a closed socket fails the write, too
	_, err := c.Write([]byte(frames))
	return err
}

// Login connects with STOMP 1.2 as a user whose password is its name. For an empty name it sends
// no credentials.
func (c *Client) Login(user string) error {
	head := "CONNECT|accept-version:1.2"
	if user != "" {
		head += "|login:" + user + "|passcode:" + user
	}
	err := c.Send(Frame(head, ""))
	if err == nil {
		_, err = c.Expect("CONNECTED")
	}
	return err
}

// Next returns the next frame, which is valid until the next call.
func (c *Client) Next() (*wirestomp.Frame, error) {
	for {
		n, complete, err := c.parser.Next(c.buf[c.used:])
		if c.used += n; complete || err != nil {
			return &c.parser.Frame, err
		}
		c.buf, c.used = slices.Grow(slices.Delete(c.buf, 0, c.used), 4096), 0
		_ = c.SetReadDeadline(time.Now().Add(testwait.Patience))
		if n, err = c.Read(c.buf[len(c.buf):cap(c.buf)]); n == 0 && err != nil {
			return nil, err
		}
		c.buf = c.buf[:len(c.buf)+n]
	}
}

// Expect is Next, but fails for another command.
func (c *Client) Expect(command string) (*wirestomp.Frame, error) {
	f, err := c.Next()
	if err == nil && string(f.Command) != command {
		err = fmt.Errorf("got %.500s, want %s", Format(f), command)
	}
	return f, err
}

// Format returns the command, each header and the body, each between two "|".
func Format(f *wirestomp.Frame) string {
	b := fmt.Appendf(nil, "|%s|", f.Command)
	for _, h := range f.Headers {
		b = fmt.Appendf(b, "%s:%s|", h.Name, h.Value)
	}
	return string(b) + string(f.Body) + "|"
}
