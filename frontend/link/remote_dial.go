package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/socket"
)

// Defaults of a URI's parameters.
const (
	defaultTimeout   = 30_000 // milliseconds
	defaultHeartbeat = 10     // seconds
	maxFrame         = 2 << 20
)

func (d *Dialer) dialRemote(ctx context.Context, u URI, o DialOptions) (Conn, error) {
	user, password, err := d.login(u, o)
	if err != nil {
		return nil, err
	}
	var secure *tls.Config
	if u.secure {
		if secure, err = d.tlsConfig(u, o); err != nil {
			return nil, err
		}
	}
	timeout := time.Duration(u.number("connection_timeout", defaultTimeout)) * time.Millisecond
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errNoAnswer)
	defer cancel()
	address := u.Address
	if o.StreamPort != 0 {
		host, _, _ := net.SplitHostPort(address) // ParseURI has joined them
		address = net.JoinHostPort(host, strconv.Itoa(o.StreamPort))
	}
	socket, err := d.connect(ctx, address)
	if err != nil {
		return nil, err
	}
	stream := socket
	if secure != nil {
		stream = tls.Client(socket, secure)
	}
	var c interface {
		Conn
		handshake(o DialOptions, user, password string) error
		serve()
	}
	joinsData := func() bool { return d.Broker != nil && d.Broker.Adopted(upgrade.JoinedData) }
	switch {
	case o.StreamPort != 0:
		c = &streamConn{uri: u, socket: socket, stream: stream, tab: tab{budget: d.Budget()}, joinsData: joinsData,
			sources: make(map[uint8]*streamSource)}
	case o.AMQP10:
		c = &conn10{line: line{uri: u, socket: socket, stream: stream, tab: tab{budget: d.Budget()}}, address: o.Address10,
			joinsData: joinsData, sessions: make(map[uint16]*session10), begun: make(map[uint16]*session10)}
	default:
		c = &remoteConn{line: line{uri: u, socket: socket, stream: stream, tab: tab{budget: d.Budget()}}, frameMax: maxFrame,
			channels: make(map[uint16]*channel), calling: make(chan struct{}, 1)}
	}
	stop := context.AfterFunc(ctx, func() { socket.Close() })
	if err = c.handshake(o, user, password); !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		socket.Close()
		return nil, err
	}
	c.serve()
	return c, nil
}

func (c *remoteConn) serve() { c.start(c.read, wire.AppendHeartbeat(nil), c.heartbeat/2, c.fail) }

// downFor is how long a failed connect answers for all links to the same address. It spares the
// network and the name server when many links have lost one broker.
const downFor = 100 * time.Millisecond

func (d *Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	down := cmp.Or(d.down, new(sync.Map))
	if err, ok := down.Load(address); ok {
		return nil, err.(error)
	}
	socket, err := d.Machine.Dial(ctx, net.Dialer{}, address)
	if err != nil && ctx.Err() == nil {
		down.Store(address, err)
		time.AfterFunc(downFor, func() { down.Delete(address) })
	}
	return socket, err
}

func (c *remoteConn) handshake(o DialOptions, user, password string) error {
	start, err := exchange[*wire.ConnectionStart](c, []byte(wire.ProtocolHeader))
	if HasCode(err, wire.FrameError) {
		return errNotAMQP // the error would show the author what another service has sent
	} else if err != nil {
		return err
	}
	c.properties = start.ServerProperties
	login := wire.PlainLogin("brokerd", o.Name, user, password)
	if !o.Author.Administrator {
		// The author must not gain the logins that are limited to this machine. brokerd honours the
		// property; for other brokers, only the usual name of such a user is known.
		login.ClientProperties = login.ClientProperties.Set(frontend.RelayedProperty, wire.Bool(true))
		if err := refuseGuest(user, c.socket); err != nil {
			return err
		}
	}
	if wanted := c.uri.query["auth_mechanism"]; len(wanted) > 0 {
		i := slices.IndexFunc(wanted, oneOf(strings.Fields(strings.ToLower(start.Mechanisms))...))
		if i < 0 {
			return fmt.Errorf("auth_mechanism: the broker offers only %.100q", start.Mechanisms)
		}
		switch login.Mechanism = strings.ToUpper(wanted[i]); login.Mechanism {
		case "EXTERNAL":
			login.Response = nil
		case "AMQPLAIN":
			login.Response = wire.Table{}.Set("LOGIN", wire.String(user)).Set("PASSWORD", wire.String(password)).Encode()
		}
	}
	tune, err := exchange[*wire.ConnectionTune](c, wire.AppendMethod(nil, 0, login))
	if err != nil {
		return fmt.Errorf("logging in: %w", err)
	}
	c.frameMax = max(wire.FrameMinSize, lowest(maxFrame, tune.FrameMax, uint32(c.uri.number("frame_max", 0))))
	c.channelMax = lowest(math.MaxUint16, tune.ChannelMax, uint16(c.uri.number("channel_max", 0)))
	seconds := uint16(c.uri.number("heartbeat", int(lowest(defaultHeartbeat, tune.Heartbeat, 0))))
	out := wire.AppendMethod(nil, 0, &wire.ConnectionTuneOk{ChannelMax: c.channelMax, FrameMax: c.frameMax, Heartbeat: seconds})
	_, err = exchange[*wire.ConnectionOpenOk](c, wire.AppendMethod(out, 0, &wire.ConnectionOpen{VirtualHost: c.uri.VHost}))
	c.heartbeat = time.Duration(seconds) * time.Second
	return err
}

// refuseGuest applies to the links of authors who are not administrators.
func refuseGuest(user string, to net.Conn) error {
	if name, _, _ := strings.Cut(user, "\x00"); name == "guest" && socket.IsLoopback(to.RemoteAddr()) {
		return errors.New("only an administrator's link may log in as guest on this machine")
	}
	return nil
}

// lowest negotiates a limit. 0 means none.
func lowest[N uint16 | uint32](most, theirs, ours N) N {
	return min(most, cmp.Or(theirs, most), cmp.Or(ours, most))
}

// exchange sends one step of the handshake and reads the answer.
func exchange[M wire.Method](c *remoteConn, out []byte) (answer M, err error) {
	_, err = c.stream.Write(out)
	for err == nil {
		var f wire.Frame
		var n int
		if f, n, err = wire.ParseFrame(c.in, c.frameMax); err == nil && n == 0 {
			err = c.fill()
		}
		if c.in = c.in[n:]; n == 0 || f.Type != wire.FrameMethod {
			continue
		}
		switch m, _ := wire.ParseMethod(f.Payload); m := m.(type) {
		case M:
			return m, nil
		case *wire.ConnectionClose:
			_, _ = c.stream.Write(wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{})) // a courtesy
			err = &wire.Error{Code: m.ReplyCode, Text: m.ReplyText, Connection: true}
		default:
			err = errNotAMQP
		}
	}
	return answer, err
}
