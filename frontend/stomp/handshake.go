package stomp

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

const badConnect = "Bad CONNECT"

// Handshake implements frontend.Client.
func (c *conn) Handshake() error {
	if err := c.readConnect(); err != nil {
		return err
	}
	if !c.frame.Negotiate() {
		return fatal("Version mismatch", "Supported versions are %s\n", versions)
	}
	c.SetNames(namesOf(c.frame.Version, c.Web != nil))
	return c.connect()
}

// readConnect reads the first frame. For an implicit connect it leaves that unread, and the current
// frame empty.
func (c *conn) readConnect() error {
	for {
		b := bytes.TrimLeft(c.In.Unread(), "\r\n\x00")
		begins := func(s string) bool { return bytes.HasPrefix(b, []byte(s[:min(len(s), len(b))])) }
		if len(b) >= 4 && !begins("CONNECT") && !begins("STOMP") {
			if guess := transport.GuessProtocol(b); guess != "unknown" {
				c.Log.Warn("client does not speak STOMP", "protocol", guess)
				return frontend.ErrWrongProtocol
			}
			if !c.opts.ImplicitConnect {
				return fatal("Illegal command", "You must log in using CONNECT first")
			}
			c.frame = wirestomp.Parser{}
			return nil
		}
		n, complete, err := c.frame.Next(c.In.Unread())
		if err != nil {
			return fatal("Bad frame", "%v", err)
		}
		if c.In.Consume(n); complete {
			return nil
		}
		if err := c.In.Fill(c.need()); err != nil {
			return err
		}
	}
}

func (c *conn) connect() error {
	receive, send, err := heartbeats(c.frame.Get("heart-beat"))
	if err != nil {
		return fatal(badConnect, "%v", err)
	}
	c.session = "session-" + rand.Text()[:22]
	c.SetProperties(wire.Table{{Name: "product", Value: wire.String("STOMP client")}, {Name: "session_id", Value: wire.String(c.session)}})
	if len(c.vhostName()) > math.MaxUint8 {
		return fatal(badConnect, "The header 'host' is longer than 255 bytes")
	}
	if err := c.loginEitherWay(); err != nil {
		return err
	}
	c.StartMonitor(receive, frontend.SilentIntervals*receive)
	if err := c.open(c.vhostName()); err != nil {
		return err
	}
	if c.ch, err = c.OpenChannel(1, c); err != nil {
		return err
	}
	if c.frame.MaxFrame = int(c.FrameMax); c.frame.Command == nil {
		return nil
	}
	b := []byte("CONNECTED\n")
	if c.opts.Server != "" {
		b = wirestomp.AppendHeader(b, wirestomp.V10, "server", c.opts.Server)
	}
	c.sendFrame(fmt.Appendf(b, "session:%s\nheart-beat:%d,%d\nversion:%v\n", c.session, send.Milliseconds(), receive.Milliseconds(), c.frame.Version), nil)
	if send > 0 {
		c.startPulse(send / 2)
	}
	return nil
}

func (c *conn) vhostName() string { return cmp.Or(string(c.frame.Get("host")), c.opts.VHost) }

// loginEitherWay serves clients that follow the standard, and then those that escape the headers of
// CONNECT, as RabbitMQ expects.
func (c *conn) loginEitherWay() error {
	if !c.LikeRabbitMQ() {
		return c.login()
	}
	if c.Metadata().VHost(c.vhostName()) == nil && c.frame.UnescapeHeaders() {
		return c.login()
	}
	err := c.login()
	if err != nil && c.frame.UnescapeHeaders() {
		return c.login()
	}
	return err
}

func (c *conn) login() error {
	c.LoginFor(c.vhostName(), "")
	login, passcode := c.frame.Get("login"), c.frame.Get("passcode")
	mechanism, user, password := "PLAIN", string(login), string(passcode)
	switch o := c.opts; {
	case login != nil && passcode != nil:
	case c.ForeignPage && passcode == nil:
		return fatal(badConnect, "A page from %s must send login and passcode, unless websocket.origins lists it", c.Web.Origin)
	case login == nil && o.CertLogin && c.TLS != nil && c.TLS.Certificate != nil:
		mechanism, user, c.AllowExternal = "EXTERNAL", c.TLS.Subject(), true
	case passcode != nil:
		user = o.User
	case login == nil && o.HTTPLogin && c.Web != nil && c.Web.User != "":
		user, password = c.Web.User, c.Web.Password
	case o.User != "" && (login == nil || user == o.User):
		user, password = o.User, o.Password
	default:
		return fatal(badConnect, "Missing login or passcode header(s)")
	}
	c.AllowPlain = c.opts.AlwaysPasswords && passcode != nil
	switch err := c.Login(mechanism, []byte("\x00"+user+"\x00"+password)); {
	case errors.Is(err, frontend.ErrLoginRefused):
		return fatal(badConnect, "Access refused for user '%.255s'", user)
	case errors.Is(err, auth.ErrLoginDelayed):
		return fatal(badConnect, "%v", auth.ErrLoginDelayed)
	case err != nil:
		return fatal(badConnect, "%v", err)
	}
	return nil
}

func (c *conn) open(vhost string) error {
	err := c.Open(vhost)
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.NotAllowed || errors.Is(e, wire.ErrLimit) {
		return err
	}
	p := fatal(badConnect, "Virtual host '%s' access denied", vhost)
	if vhost != c.opts.VHost && !strings.Contains(vhost, "/") { // many clients send the server's name
		p.detail += fmt.Sprintf(". The header 'host' names a virtual host, not the server: for the default one send 'host:%s' or no such header", c.opts.VHost)
	}
	return p
}

// heartbeats returns the intervals for a client's heart-beat header: 0 for none, else at least 1 s.
func heartbeats(header []byte) (receive, send time.Duration, err error) {
	if header == nil {
		return 0, 0, nil
	}
	interval := func(s []byte) time.Duration {
		ms, bad := wirestomp.Number("heart-beat", s, 32)
		if err = cmp.Or(err, bad); ms == 0 {
			return 0
		}
		return max(time.Duration(ms)*time.Millisecond, time.Second)
	}
	offered, wanted, _ := bytes.Cut(header, []byte{','})
	receive, send = interval(offered), interval(wanted)
	return receive, send, err
}

// SendHeartbeat implements frontend.Client. The two directions have separate intervals, so the
// monitor only watches the client, and startPulse sends.
func (c *conn) SendHeartbeat() {}

func (c *conn) startPulse(tick time.Duration) {
	c.Out.Lock()
	defer c.Out.UnlockAndWrite()
	c.pulse = time.AfterFunc(tick, func() {
		due := c.Out.SinceWrite(time.Now()) > tick/2 && c.Out.HasRoom()
		c.Out.Lock()
		defer c.Out.UnlockAndWrite()
		if c.pulse == nil {
			return
		}
		if c.pulse.Reset(tick); due {
			c.Out.Append(func(b []byte) []byte {
				if c.Web != nil {
					b = transport.AppendMessageHeader(b, 1, !c.opts.Binary)
				}
				return append(b, '\n')
			})
		}
	})
}

func (c *conn) stopPulse() {
	c.Out.Lock()
	defer c.Out.UnlockAndWrite()
	if c.pulse != nil {
		c.pulse.Stop()
		c.pulse = nil
	}
}
