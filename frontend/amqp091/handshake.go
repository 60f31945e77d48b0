package amqp091

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

// initialFrameMax bounds frames until frame-max is negotiated. Tokens in credentials can be longer
// than the 4096 bytes that AMQP grants.
const initialFrameMax = 64 << 10

// Handshake implements frontend.Client: it runs from the protocol header to connection.open-ok.
// A *refusal closes the socket after a pause, any other *wire.Error is sent to the client, and
// every other error closes the socket at once.
func (c *conn) Handshake() error {
	if err := c.protocolHeader(); err != nil {
		return err
	}
	if err := c.login(); err != nil {
		return err
	}
	if err := c.tune(); err != nil {
		return err
	}
	return c.openVHost()
}

// protocolHeader reads the protocol header and answers with connection.start, or with the 0-9-1
// header if the client speaks something else.
func (c *conn) protocolHeader() error {
	var version [2]byte
	for len(c.In.Unread()) < len(wire.ProtocolHeader) {
		if err := c.In.Fill(len(wire.ProtocolHeader)); err != nil {
			return err
		}
	}
	header := c.In.Unread()[:len(wire.ProtocolHeader)]
	switch string(header) {
	case wire.ProtocolHeader, "AMQP\x01\x01\x00\x09":
		version = [2]byte{0, 9}
	case "AMQP\x01\x01\x08\x00":
		// RabbitMQ answers 0-8 clients in their version. They work as long as they use nothing that
		// 0-9-1 changed.
		version = [2]byte{8, 0}
	default:
		c.Log.Warn("client does not speak AMQP 0-9-1", "header", fmt.Sprintf("%q", header), "looks like", transport.GuessProtocol(header))
		c.Out.Send([]byte(wire.ProtocolHeader))
		return frontend.ErrWrongProtocol
	}
	c.In.Consume(len(wire.ProtocolHeader))
	c.answer(0, &wire.ConnectionStart{
		VersionMajor: version[0], VersionMinor: version[1],
		ServerProperties: c.protocol.opts.serverProperties(c.ClusterName(), c.ClusterID(), version == [2]byte{0, 9}),
		Mechanisms:       strings.Join(c.Mechanisms(), " "),
		Locales:          "en_US",
	})
	return nil
}

// next reads one frame, heartbeats aside. Its payload is valid until the next read.
func (c *conn) next() (wire.Frame, error) {
	for {
		data := c.In.Unread()
		f, n, err := wire.ParseFrame(data, c.FrameMax)
		if err != nil {
			return f, err
		}
		if n == 0 {
			if err := c.In.Fill(frameNeed(data)); err != nil {
				return f, err
			}
			continue
		}
		c.In.Consume(n)
		if f.Type == wire.FrameHeartbeat && f.Channel == 0 {
			continue
		}
		return f, nil
	}
}

// expect reads a method of channel 0.
func (c *conn) expect() (wire.Method, error) {
	f, err := c.next()
	if err != nil {
		return nil, err
	}
	if f.Channel != 0 || f.Type != wire.FrameMethod {
		return nil, unexpectedFrame(f)
	}
	return parseMethod(f.Payload)
}

// expectBeforeLogin reads a method in the phase in which errors are not reported to the client.
func expectBeforeLogin[M wire.Method](c *conn) (M, error) {
	var none M
	m, err := c.expect()
	if err != nil {
		if _, ok := errors.AsType[*wire.Error](err); ok {
			return none, refuse("%w", silent(err))
		}
		return none, err
	}
	want, ok := m.(M)
	if !ok {
		return none, refuse("%v where %v is due", m.Key(), none.Key())
	}
	return want, nil
}

// silent hides that err is an AMQP error, which would be sent to the client.
func silent(err error) error { return errors.New(err.Error()) }

// login answers connection.start-ok: it authenticates the client.
func (c *conn) login() error {
	m, err := expectBeforeLogin[*wire.ConnectionStartOk](c)
	if err != nil {
		return err
	}
	c.caps = clientCapabilities(m.ClientProperties)
	c.SetProperties(m.ClientProperties)
	switch err := c.Login(m.Mechanism, m.Response); {
	case errors.Is(err, auth.ErrLoginDelayed) && c.caps.authenticationFailureClose:
		// Clients take a socket that just closes here for a wrong password.
		return &refusal{wire.Errorf(wire.ConnectionForced, "%v: try again", err)}
	case errors.Is(err, auth.ErrLoginDelayed):
		return err // the client retries, which it might not do after a refusal
	case errors.Is(err, frontend.ErrLoginRefused) && c.caps.authenticationFailureClose:
		return &refusal{wire.Errorf(wire.AccessRefused,
			"Login was refused using authentication mechanism %s. For details see the broker logfile.", m.Mechanism)}
	case err != nil:
		return &refusal{silent(err)}
	}
	c.answer(0, &wire.ConnectionTune{
		ChannelMax: c.protocol.opts.ChannelMax, FrameMax: c.protocol.opts.FrameMax, Heartbeat: c.protocol.opts.heartbeatSeconds(),
	})
	return nil
}

// updateSecret answers connection.update-secret. As in RabbitMQ, the secret of a stored user is not
// looked at. The method cannot fail without closing the connection, so while the provider is down
// it succeeds and the old credentials stay in force.
func (c *conn) updateSecret(m *wire.ConnectionUpdateSecret) error {
	if c.Renewable() {
		c.pushAll()
		if err := c.Renew(m.NewSecret); err != nil && !errors.Is(err, auth.ErrLoginDelayed) {
			return wire.Errorf(wire.NotAllowed, "New secret was refused by one of the backends").WithMethod(m.Key())
		}
	}
	c.send(0, &wire.ConnectionUpdateSecretOk{})
	return nil
}

func clientCapabilities(properties wire.Table) capabilities {
	v, _ := properties.Get("capabilities")
	has := func(name string) bool {
		b, ok := v.Table.Get(name)
		return ok && b.Kind == wire.KindBool && b.Int != 0
	}
	return capabilities{
		consumerCancelNotify:       has("consumer_cancel_notify"),
		connectionBlocked:          has("connection.blocked"),
		authenticationFailureClose: has("authentication_failure_close"),
	}
}

// tune reads connection.tune-ok. The client may lower limits, not raise or remove them.
func (c *conn) tune() error {
	m, err := expectBeforeLogin[*wire.ConnectionTuneOk](c)
	if err != nil {
		return err
	}
	if err := negotiated("channel_max", uint32(m.ChannelMax), 1, uint32(c.protocol.opts.ChannelMax)); err != nil {
		return err
	}
	if err := negotiated("frame_max", m.FrameMax, wire.FrameMinSize, c.protocol.opts.FrameMax); err != nil {
		return err
	}
	c.ChannelMax, c.FrameMax = m.ChannelMax, m.FrameMax
	heartbeat := time.Duration(m.Heartbeat) * time.Second
	c.StartMonitor(heartbeat, frontend.SilentIntervals*heartbeat)
	return nil
}

func negotiated(name string, v, low, high uint32) error {
	switch {
	case v == 0:
		return refuse("negotiated %s = 0 (no limit) is higher than the maximum allowed value (%d)", name, high)
	case v > high:
		return refuse("negotiated %s = %d is higher than the maximum allowed value (%d)", name, v, high)
	case v < low:
		return refuse("negotiated %s = %d is lower than the minimum allowed value (%d)", name, v, low)
	}
	return nil
}

// openVHost reads connection.open and answers it.
func (c *conn) openVHost() error {
	m, err := c.expect()
	if err != nil {
		return err
	}
	var open *wire.ConnectionOpen
	switch m := m.(type) {
	case *wire.ConnectionOpen:
		open = m
	case *wire.ConnectionClose:
		return frontend.ErrClosedByClient
	default:
		return wire.Errorf(wire.ChannelError, "unexpected method in connection state opening").WithMethod(m.Key())
	}
	if err := c.Open(open.VirtualHost); err != nil {
		return named(c.internal(err), open.Key())
	}
	c.send(0, &wire.ConnectionOpenOk{})
	return nil
}
