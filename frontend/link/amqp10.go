package link

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

const (
	// answerLimit10 bounds the wait for an attach, and closeLimit10 that for a drain or a close.
	answerLimit10 = 30 * time.Second
	closeLimit10  = 3 * time.Second
)

// conn10 is a Conn that speaks AMQP 1.0. It is always dedicated: its only Source or Sink uses
// DialOptions.Address10, and closes the connection.
type conn10 struct {
	*amqp.Conn
	socket  net.Conn
	session *amqp.Session
	uri     URI
	address string
}

// open10 logs in over stream, which is socket or TLS on top of it.
func open10(ctx context.Context, socket, stream net.Conn, u URI, o DialOptions, user, password string) (_ Conn, err error) {
	opts := &amqp.ConnOptions{
		ContainerID:  o.Name + " " + rand.Text(), // JMS brokers refuse a second connection with the same id
		Properties:   map[string]any{"product": "brokerd", "connection_name": o.Name},
		SASLType:     amqp.SASLTypePlain(user, password),
		MaxFrameSize: lowest(maxFrame, 0, uint32(u.number("max_frame_size", u.number("frame_max", 0)))),
		IdleTimeout:  time.Duration(cmp.Or(u.number("idle_time_out", 3000*u.number("heartbeat", defaultHeartbeat)), -1)) * time.Millisecond,
	}
	if opts.HostName, _, _ = net.SplitHostPort(u.Address); u.VHost != "/" {
		opts.HostName = "vhost:" + u.VHost
	}
	opts.HostName = cmp.Or(u.query.Get("hostname"), opts.HostName)
	switch mechanism := strings.ToLower(cmp.Or(u.query.Get("sasl"), u.query.Get("auth_mechanism"))); {
	case mechanism == "external":
		opts.SASLType = amqp.SASLTypeExternal("")
	case mechanism == "none":
		opts.SASLType, user = nil, "guest" // which RabbitMQ makes of a client without a name
	case mechanism == "anon" || mechanism == "" && u.login == nil:
		opts.SASLType, user = amqp.SASLTypeAnonymous(), "guest"
	}
	if !o.Author.Administrator {
		opts.Properties[frontend.RelayedProperty] = true
		if err := refuseGuest(user, socket); err != nil {
			return nil, err
		}
	}
	c := &conn10{socket: socket, uri: u, address: o.Address10}
	if c.Conn, err = amqp.NewConn(ctx, stream, opts); err != nil {
		if strings.Contains(err.Error(), "unexpected protocol") { // it quotes what another service has sent
			return nil, errors.New("the peer does not speak AMQP 1.0, or wants another value of sasl")
		}
		return nil, fmt.Errorf("logging in: %w", explain10(err))
	}
	if c.session, err = c.NewSession(ctx, nil); err != nil {
		c.Close()
		return nil, explain10(err)
	}
	return c, nil
}

// explain10 reduces a broker's refusal to its condition and description.
func explain10(err error) error {
	if e, ok := errors.AsType[*amqp.Error](err); ok && e != nil {
		return fmt.Errorf("%.100s: %.500s", e.Condition, e.Description)
	}
	return err
}

func (c *conn10) URI() URI { return c.uri }

func (c *conn10) ServerProperties() (t wire.Table) {
	for name, v := range c.Properties() {
		if s, ok := v.(string); ok {
			t = t.Set(name, wire.String(s))
		}
	}
	return t
}

func (c *conn10) Call(_ context.Context, m wire.Method) (wire.Method, error) {
	return nil, fmt.Errorf("AMQP 1.0 has no %s", m.Key())
}

// Close ends the session first: the answer shows that the broker has all outcomes.
func (c *conn10) Close() {
	defer time.AfterFunc(closeLimit10, func() { c.socket.Close() }).Stop()
	if c.session != nil {
		_ = c.session.Close(context.Background()) // at worst, messages are delivered again
	}
	c.Conn.Close()
}
