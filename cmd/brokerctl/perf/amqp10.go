package perf

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net/url"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// Over AMQP 1.0 a connection has one session with one link. Pacing, windows, stamps and counters
// are those of 0-9-1; the frames differ, and both directions need credit.

const (
	// maxSize10 keeps a message within half of a usual session window, because a producer starts it
	// only when all of its frames may be sent.
	maxSize10 = 8 << 20
	// defaultCredit10 stands in for a prefetch count of 0.
	defaultCredit10 = 10_000
	// openWindow is a session window that never limits.
	openWindow = math.MaxInt32
)

// errClosed10 is a close without an error, which answers ours.
var errClosed10 = errors.New("the broker closed the connection")

// address returns the address of an exchange and a key or, without an exchange, of a queue.
func (o *Options) address(exchange, key string) string {
	switch {
	case o.BareAddresses:
		return key
	case exchange == "":
		return "/queues/" + url.PathEscape(key)
	}
	return "/exchanges/" + url.PathEscape(exchange) + "/" + url.PathEscape(key)
}

// next10 is next for AMQP 1.0. The end of the link, the session or the connection is an error.
func (c *conn) next10(f *wire10.Frame) (ok bool, err error) {
	n, err := wire10.ParseFrame(c.buf[c.start:c.end], uint32(len(c.buf)), f)
	if err != nil || n > c.end-c.start {
		return false, err
	}
	switch c.start += n; f.Code {
	case wire10.CodeDetach:
		var d wire10.Detach
		err = d.Decode(f.Fields)
		return false, cmp.Or(err, fmt.Errorf("the broker detached the link: %v", d.Error))
	case wire10.CodeEnd, wire10.CodeClose:
		var e wire10.End
		if err = e.Decode(f.Fields); e.Connection && e.Error == nil {
			return false, errClosed10
		}
		return false, cmp.Or(err, fmt.Errorf("the broker ended the session: %v", e.Error))
	}
	return true, nil
}

// call10 sends out, and reads a protocol header, unless that is empty, and then frames up to the
// answer. The caller must be the only reader.
func (c *conn) call10(header string, out []byte, answer byte) (fields wire10.Value, err error) {
	_ = c.socket.SetReadDeadline(time.Now().Add(handshakeTimeout))
	defer func() { _ = c.socket.SetReadDeadline(time.Time{}) }()
	for err = c.send(append([]byte(header), out...)); err == nil && c.end-c.start < len(header); {
		err = c.fill()
	}
	if err != nil || string(c.buf[c.start:][:len(header)]) != header {
		return fields, cmp.Or(err, errors.New("it answers with another protocol header"))
	}
	c.start += len(header)
	for f := new(wire10.Frame); ; {
		ok, err := c.next10(f)
		if !ok && err == nil {
			err = c.fill()
		}
		if err != nil || ok && f.Code == answer {
			return f.Fields, err
		}
	}
}

func (c *conn) handshake10(e endpoint, frameMax uint32) error {
	if _, err := c.call10(wire10.HeaderSASL, nil, wire10.CodeSASLMechanisms); err != nil {
		return fmt.Errorf("no AMQP 1.0 broker: %w", err)
	}
	login := wire10.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00" + e.user + "\x00" + e.password)}
	answer, err := c.call10("", login.Append(nil, 0), wire10.CodeSASLOutcome)
	if err == nil {
		if outcome := answer.Items(); outcome.Next().Uint() != 0 {
			err = errors.New("refused")
		}
	}
	if err != nil {
		return fmt.Errorf("logging in as %q: %w", e.user, err)
	}
	// JMS brokers want container ids to be unique.
	open := wire10.Open{ContainerID: "brokerctl perf " + rand.Text(), Hostname: "vhost:" + e.vhost, FrameMax: frameMax}
	if answer, err = c.call10(wire10.HeaderAMQP, open.Append(nil, 0), wire10.CodeOpen); err == nil {
		err = open.Decode(answer)
	}
	if c.session = (wire10.BeginSession{IncomingWindow: openWindow, OutgoingWindow: openWindow}); err == nil {
		answer, err = c.call10("", c.session.Append(nil, 0), wire10.CodeBegin)
	}
	if err != nil {
		return fmt.Errorf("opening the virtual host %q: %w", e.vhost, err)
	}
	if c.frameMax = max(min(open.FrameMax, maxFrame), wire10.MinFrameMax); open.IdleTimeout > 0 {
		c.keepAlive(time.Duration(open.IdleTimeout) * time.Millisecond / 2)
	}
	return c.session.Decode(answer)
}

// keepAlive sends heartbeats until the socket is closed. In AMQP 1.0 a client cannot decline them.
func (c *conn) keepAlive(interval time.Duration) {
	time.AfterFunc(interval, func() {
		if c.send([]byte(wire10.Heartbeat)) == nil {
			c.keepAlive(interval)
		}
	})
}

// attach begins the link, and replaces a by the answer. A refusal follows as a detach.
func (c *conn) attach(a *wire10.Attach, settled bool) error {
	if a.Name = "perf"; settled {
		a.SendMode = wire10.SendSettled
	}
	answer, err := c.call10("", a.Append(nil, 0), wire10.CodeAttach)
	if err == nil {
		err = a.Decode(answer)
	}
	if err == nil && (a.Receiver && a.Target == nil || !a.Receiver && a.Source == nil) {
		_, err = c.call10("", nil, wire10.CodeDetach)
	}
	return c.explain(err)
}

func goodbye10() []byte { return (&wire10.End{Connection: true}).Append(nil, 0) }
