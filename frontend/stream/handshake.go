package stream

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

// handshakeFrameMax bounds frames until the connection is open. It leaves room for a long token.
const handshakeFrameMax = 64 << 10

// Handshake implements frontend.Client.
func (c *conn) Handshake() error {
	if err := c.checkProtocol(); err != nil {
		return err
	}
	var f ws.Frame
	for _, step := range []struct {
		key      ws.Key
		optional bool
		handle   func(*ws.Frame) error
	}{
		{ws.PeerProperties, false, c.peerProperties},
		{ws.SASLHandshake, true, c.offerMechanisms},
		{ws.SASLAuthenticate, false, c.login},
		{ws.Tune, false, c.tune},
		{ws.Open, false, c.open},
	} {
		for f.Key == 0 || f.Key == ws.Heartbeat {
			var err error
			if f, err = c.next(handshakeFrameMax); err != nil {
				return err
			}
		}
		switch {
		case f.Key&^ws.Response == step.key: // clients differ in whether their Tune is a response
			if err := step.handle(&f); err != nil || f.Err != nil {
				return cmp.Or(malformed(&f), err)
			}
			f = ws.Frame{}
			c.RestartHandshake()
		case f.Key == ws.Close:
			return c.closeRequested(&f)
		case !step.optional:
			return fmt.Errorf("%w: command %d where %d is due", ws.UnknownFrame, f.Key, step.key)
		}
	}
	return nil
}

// checkProtocol recognizes other protocols by their first byte. The first frame's size begins
// with 0.
func (c *conn) checkProtocol() error {
	const headLen = 8
	for len(c.In.Unread()) < headLen {
		if err := c.In.Fill(headLen); err != nil {
			return err
		}
	}
	if head := c.In.Unread()[:headLen]; head[0] != 0 {
		c.Log.Warn("client does not speak the stream protocol", "header", fmt.Sprintf("%q", head), "looks like", transport.GuessProtocol(head))
		return frontend.ErrWrongProtocol
	}
	return nil
}

// next waits for a frame, which is valid until the next read.
func (c *conn) next(limit uint32) (ws.Frame, error) {
	for {
		f, n, err := ws.ParseFrame(c.In.Unread(), limit)
		if n <= len(c.In.Unread()) {
			c.In.Consume(n)
			return f, err
		}
		if err := c.In.Fill(n); err != nil {
			return f, err
		}
	}
}

func (c *conn) peerProperties(f *ws.Frame) error {
	id, o := f.Uint32(), &c.protocol.opts
	properties := f.Map()
	c.SetProperties(tableOf(properties))
	c.java = properties["platform"] == "Java"
	c.send(f.Key|ws.Response, id, ws.OK, map[string]string{
		"product": o.Product, "version": o.Version, "platform": o.Release + " " + runtime.Version(), "cluster_name": c.ClusterName(),
	})
	return nil
}

// tableOf converts properties for display. It omits names that a table cannot hold.
func tableOf(m map[string]string) (t wire.Table) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if len(name) <= maxName {
			t = append(t, wire.Field{Name: name, Value: wire.String(m[name])})
		}
	}
	return t
}

func (c *conn) offerMechanisms(f *ws.Frame) error {
	c.send(f.Key|ws.Response, f.Uint32(), ws.OK, c.Mechanisms())
	return nil
}

func (c *conn) login(f *ws.Frame) error {
	err := c.authenticate(f)
	if o := &c.protocol.opts; err == nil {
		c.send(ws.Tune, o.FrameMax, uint32(o.Heartbeat/time.Second))
	}
	return err
}

// authenticate answers a login or a new secret. A refusal is delayed and ends the connection.
func (c *conn) authenticate(f *ws.Frame) error {
	id, mechanism, response := f.Uint32(), f.Text(), f.Bytes()
	if f.Err != nil {
		return malformed(f)
	}
	code, err := ws.SASLError, c.Login(mechanism, response)
	switch {
	case err == nil && c.Cluster != nil && c.CheckVHost() != nil:
		code, err = ws.VHostRefused, fmt.Errorf("the user has lost access to vhost '%s'", c.VHost)
	case err == nil:
		code = ws.OK
	case errors.Is(err, auth.ErrLoginDelayed) && c.Cluster != nil:
		err = nil // the renewal fails, and the old credentials stay in force
	case errors.Is(err, auth.ErrLoginDelayed):
		return err // the client retries, which it might not do after a refusal
	case errors.Is(err, frontend.ErrLoginRefused):
		code = ws.AuthenticationFailure
	case errors.Is(err, frontend.ErrOtherMechanism):
		code = ws.MechanismChanged
	case errors.Is(err, frontend.ErrOtherUser):
		code = ws.UserChanged
	case !slices.Contains(c.Mechanisms(), mechanism):
		code = ws.MechanismUnsupported
	}
	if err != nil && code != ws.SASLError && code != ws.MechanismUnsupported { // these try no secret
		c.DelayRefusal()
	}
	c.send(f.Key|ws.Response, id, code)
	return err
}

// updateSecret checks a new secret, and then drops the streams that the user may no longer use.
func (c *conn) updateSecret(f *ws.Frame) error {
	if err := c.authenticate(f); err != nil {
		return err
	}
	for _, p := range c.publishers {
		if c.Cluster.CheckStream(p.Stream, auth.Write) != nil {
			c.dropStream(p.Stream)
		}
	}
	for _, s := range c.subscriptions {
		if c.Cluster.CheckStream(s.Stream, auth.Read) != nil {
			c.dropStream(s.Stream)
		}
	}
	return nil
}

func (c *conn) tune(f *ws.Frame) error {
	limit := c.protocol.opts.FrameMax
	c.FrameMax = min(cmp.Or(f.Uint32(), limit), limit)
	heartbeat := time.Duration(f.Uint32()) * time.Second
	c.StartMonitor(heartbeat, frontend.SilentIntervals*min(heartbeat, math.MaxInt64/frontend.SilentIntervals))
	return nil
}

func (c *conn) open(f *ws.Frame) error {
	id, vhost := f.Uint32(), f.Text()
	if f.Err != nil {
		return f.Err
	}
	if err := c.Open(vhost); errors.Is(err, auth.ErrLoginDelayed) {
		return err // as in authenticate
	} else if err != nil {
		c.send(f.Key|ws.Response, id, ws.VHostRefused, map[string]string{})
		return err
	}
	// Add no property: the Go client loses its place in the frame at one that it does not know.
	e := c.protocol.advertise(&c.Conn.Conn, false, c.java)
	c.send(f.Key|ws.Response, id, ws.OK, map[string]string{"advertised_host": e.Host, "advertised_port": strconv.Itoa(int(e.Port))})
	return nil
}
