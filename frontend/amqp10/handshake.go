package amqp10

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
)

const (
	// maxLoginFrame bounds frames before the login. It leaves room for a large token.
	maxLoginFrame = 64 << 10
	// minIdleTimeout bounds the rate of heartbeats that a client can ask for.
	minIdleTimeout = 100 * time.Millisecond
	// maxName bounds container ids, link names and addresses, in bytes.
	maxName = 2048
)

// Codes of sasl-outcome.
const saslOK, saslRefused, saslTryLater = 0, 1, 4

// Handshake implements frontend.Client.
func (c *conn) Handshake() error {
	if err := c.exchangeHeader(wire10.HeaderSASL); err != nil {
		return err
	}
	var login wire10.SASLInit
	if err := c.login(&login); err != nil {
		return err
	}
	if err := c.exchangeHeader(wire10.HeaderAMQP); err != nil {
		return err
	}
	if err := c.open(&login); err != nil {
		c.refused = true
		return err
	}
	c.send(0, c.greeting())
	c.opened.Store(true)
	return nil
}

// greeting returns the server's open, with more names and values of properties.
func (c *conn) greeting(more ...string) *wire10.Open {
	return &wire10.Open{ContainerID: c.ClusterName(), FrameMax: c.opts.FrameMax, ChannelMax: c.ChannelMax,
		IdleTimeout: uint32(c.Heartbeat.Milliseconds()), Offered: wire10.Symbols("LINK_PAIR_V1_0", "ANONYMOUS-RELAY"),
		Properties: textMap(append(more, "product", c.opts.Product, "version", c.opts.Version,
			"platform", c.opts.Release+" "+runtime.Version(), "cluster_name", c.ClusterName(), "node", c.Options().NodeID)...)}
}

// exchangeHeader answers any header with the wanted one (section 2.2).
func (c *conn) exchangeHeader(want string) error {
	got, err := peekHeader(c.Conn)
	if err != nil {
		return err
	}
	c.In.Consume(len(got))
	if c.Out.Send([]byte(want)); got != want {
		c.Log.Warn("client does not speak AMQP 1.0 with SASL", "header", fmt.Sprintf("%q", got))
		return frontend.ErrWrongProtocol
	}
	return nil
}

// next reads a frame that is not a heartbeat. It is valid until the next read.
func (c *conn) next(limit uint32) (f wire10.Frame, err error) {
	for f.Code == 0 && err == nil {
		switch n, invalid := wire10.ParseFrame(c.In.Unread(), limit, &f); {
		case invalid != nil:
			err = failure(framingError, "%v", invalid)
		case n > len(c.In.Unread()):
			err = c.In.Fill(n)
		default:
			c.In.Consume(n)
		}
	}
	return f, err
}

func (c *conn) expect(code byte) (wire10.Value, error) {
	f, err := c.next(maxLoginFrame)
	if err == nil && f.Code != code {
		err = failure(illegalState, "performative %#x where %#x is due", f.Code, code)
	}
	return f.Fields, err
}

func (c *conn) sendSASL(code byte, field []byte) {
	b, start := wire10.BeginFrame(nil, 0, code)
	c.Out.Send(wire10.EndFrame(append(b, field...), start, 0))
}

func (c *conn) login(init *wire10.SASLInit) error {
	// Cyrus SASL finds PLAIN inside the name AMQPLAIN and looks no further, so that name goes last.
	offered := c.Mechanisms()
	if i := slices.Index(offered, "AMQPLAIN"); i >= 0 {
		offered = append(slices.Delete(offered, i, i+1), "AMQPLAIN")
	}
	c.sendSASL(wire10.CodeSASLMechanisms, wire10.AppendValue(nil, wire10.Symbols(offered...)))
	v, err := c.expect(wire10.CodeSASLInit)
	if err != nil {
		return err
	}
	if err := init.Decode(v); err != nil {
		return err
	}
	if init.Response == nil && init.Mechanism == "PLAIN" {
		c.sendSASL(wire10.CodeSASLChallenge, wire10.AppendBinary(nil, nil))
		if v, err = c.expect(wire10.CodeSASLResponse); err != nil {
			return err
		}
		init.Response = field(v, 0).Bytes()
	}
	init.Response = bytes.Clone(init.Response) // open may need it again
	outcome := uint8(saslOK)
	if err = c.Login(init.Mechanism, init.Response); errors.Is(err, auth.ErrLoginDelayed) {
		outcome = saslTryLater
	} else if err != nil {
		outcome = saslRefused
	}
	c.sendSASL(wire10.CodeSASLOutcome, wire10.AppendUbyte(nil, outcome))
	return err
}

// field returns an item of a list, or null.
func field(list wire10.Value, i int) wire10.Value {
	it := list.Items()
	for range i {
		it.Next()
	}
	return it.Next()
}

// open reads the client's open, and admits the connection to its vhost.
func (c *conn) open(login *wire10.SASLInit) error {
	v, err := c.expect(wire10.CodeOpen)
	if err != nil {
		return err
	}
	var o wire10.Open
	if err := o.Decode(v); err != nil {
		return malformed(err)
	}
	idle := time.Duration(o.IdleTimeout) * time.Millisecond
	switch {
	case o.FrameMax < wire10.MinFrameMax:
		return failure(invalidField, "max-frame-size %d is below %d", o.FrameMax, wire10.MinFrameMax)
	case idle > 0 && idle < minIdleTimeout:
		return failure(notAllowed, "idle-time-out %v is below %v", idle, minIdleTimeout)
	case len(o.ContainerID) > maxName:
		return failure(invalidField, "container-id is longer than %d bytes", maxName)
	}
	c.FrameMax, c.ChannelMax = min(o.FrameMax, c.opts.FrameMax), min(o.ChannelMax, c.opts.ChannelMax)
	rules := c.Rules()
	if c.handleMax = uint32(cmp.Or(rules.MaxLinks, maxLinks) - 1); rules.MaxSessions > 0 {
		c.ChannelMax = min(c.ChannelMax, uint16(rules.MaxSessions-1))
	}
	c.container = strings.ToValidUTF8(o.ContainerID, "?")
	properties, ok := convert.ToTable(o.Properties)
	if !ok {
		return failure(invalidField, "the properties of the connection are too large or too deep")
	}
	c.nameless = len(properties) == 0
	loopback := c.Loopback
	// frontend.RelayedProperty arrives after the login, which may have relied on the address.
	if c.SetProperties(properties); loopback && !c.Loopback {
		if err := c.Login(login.Mechanism, login.Response); errors.Is(err, auth.ErrLoginDelayed) {
			return wire.Errorf(wire.ConnectionForced, "%v: try again", err)
		} else if err != nil {
			return failure(unauthorized, "%v", err)
		}
	}
	c.Name = cmp.Or(c.Name, c.container)

	vhost, named := strings.CutPrefix(o.Hostname, "vhost:")
	if !named {
		vhost = cmp.Or(c.opts.VHost, "/")
	}
	if err := c.Open(vhost); err != nil {
		return err
	}
	if err := c.EnableEnvelopes(); err != nil {
		return failure(notAllowed, "AMQP 1.0 is not available yet: %v", err)
	}
	// The client's idle time-out says how often it wants to hear from the server, not the reverse.
	interval := min(cmp.Or(idle, c.opts.Heartbeat), cmp.Or(c.opts.Heartbeat, idle))
	c.StartMonitor(interval, frontend.SilentIntervals*c.opts.Heartbeat)
	return nil
}

// Goodbye implements frontend.Client. It reads until the client has closed too, because closing a
// socket with unread bytes can destroy what was written to it.
func (c *conn) Goodbye(cause error) {
	_, own := errors.AsType[*wire10.Error](cause)
	_, core := errors.AsType[*wire.Error](cause)
	timeout := min(c.Options().CloseTimeout, cmp.Or(c.Heartbeat, c.Options().CloseTimeout))
	switch {
	case errors.Is(cause, frontend.ErrClosedByClient):
		c.send(0, &wire10.End{Connection: true})
		return
	case c.refused && c.nameless && c.LikeRabbitMQ():
		// RabbitMQ only closes the socket. Its Python client, which sends no properties, takes an open
		// and a close for a lost connection, and reconnects without end.
		return
	case c.refused && (own || core):
		// A close must follow an open. RabbitMQ's Java client reports the cause only if that has a
		// version, and both arrive together.
		open := c.greeting("amqp:connection-establishment-failed", "true").Append(nil, 0)
		c.Out.Send((&wire10.End{Connection: true, Error: translate(cause)}).Append(open, 0))
	case c.opened.Load() && (own || core):
		c.send(0, &wire10.End{Connection: true, Error: translate(cause)})
	case errors.Is(cause, frontend.ErrLoginRefused):
		timeout = c.Options().LoginDelay
	default:
		return
	}
	c.SetReadDeadline(time.Now().Add(timeout))
	for {
		f, err := c.next(c.opts.FrameMax)
		if _, invalid := errors.AsType[*wire10.Error](err); invalid {
			c.In.Consume(len(c.In.Unread()))
		} else if err != nil || f.Code == wire10.CodeClose {
			return
		}
	}
}
