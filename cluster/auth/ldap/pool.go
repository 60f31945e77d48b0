package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/dial"
)

// pool holds the connections to the servers. Each user of a connection binds it anew.
type pool struct {
	opts      *Options
	servers   []*url.URL
	preferred atomic.Int32  // the server that answered last
	turns     chan struct{} // bounds the connections in use
	idle      chan *conn
}

// conn is a connection that one goroutine uses at a time.
type conn struct {
	*goldap.Conn
	socket *timedSocket
	server *url.URL
	used   time.Time
}

// timedSocket notes when the server first answers in each use of a connection.
type timedSocket struct {
	net.Conn
	asked   atomic.Pointer[time.Time] // the start of the current use; nil once something has arrived
	slowest atomic.Int64              // the longest wait for that, as a time.Duration
}

// Read implements net.Conn. One goroutine calls it at a time.
func (s *timedSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n == 0 {
		return n, err
	}
	if asked := s.asked.Swap(nil); asked != nil {
		s.slowest.Store(max(s.slowest.Load(), int64(time.Since(*asked))))
	}
	return n, err
}

func (s *timedSocket) silent() bool { return s.asked.Load() != nil }

func (c *conn) close() {
	_ = c.socket.Close() // first, so that nothing waits for the server
	if c.Conn != nil {
		_ = c.Conn.Close()
	}
}

func answered(err error) bool { return err == nil || errors.Is(err, auth.ErrLoginRefused) }

// do calls f with a connection to one server after the other, until f succeeds or refuses. Each
// server gets a share of the time that is left, so that one that hangs does not use up all of it.
func (p *pool) do(ctx context.Context, f func(*conn) error) error {
	select {
	case p.turns <- struct{}{}:
		defer func() { <-p.turns }()
	case <-ctx.Done():
		return fmt.Errorf("all %d connections are busy", cap(p.turns))
	}
	var causes []string
	first := int(p.preferred.Load())
	for i := range p.servers {
		share := time.Minute
		if deadline, ok := ctx.Deadline(); ok {
			share = time.Until(deadline) / time.Duration(len(p.servers)-i)
		}
		n := (first + i) % len(p.servers)
		ctx, cancel := context.WithTimeout(ctx, share)
		err := p.doAt(ctx, p.servers[n], f)
		if cancel(); answered(err) {
			p.preferred.Store(int32(n))
			return err
		}
		causes = append(causes, fmt.Sprintf("%s: %v", p.servers[n], err))
	}
	return errors.New(strings.Join(causes, "; "))
}

func (p *pool) doAt(ctx context.Context, server *url.URL, f func(*conn) error) error {
	if c := p.take(server); c != nil {
		if err := p.reuse(ctx, c, f); answered(err) || ctx.Err() != nil {
			return err
		}
		// The server may have closed the idle connection, or a firewall forgotten it.
	}
	port := cmp.Or(server.Port(), map[string]string{"ldap": "389", "ldaps": "636"}[server.Scheme])
	socket, err := dial.Watched(ctx, "tcp", net.JoinHostPort(server.Hostname(), port))
	if err != nil {
		return err
	}
	return p.use(ctx, &conn{socket: &timedSocket{Conn: socket}, server: server}, func(c *conn) error {
		if err := p.start(c); err != nil {
			return err
		}
		return f(c)
	})
}

func (p *pool) start(c *conn) error {
	config := cmp.Or(p.opts.TLS, new(tls.Config)).Clone()
	config.ServerName = cmp.Or(config.ServerName, c.server.Hostname())
	stream, secure := net.Conn(c.socket), c.server.Scheme == "ldaps"
	if secure {
		client := tls.Client(stream, config)
		if err := client.Handshake(); err != nil {
			return err
		}
		stream = client
	}
	c.Conn = goldap.NewConn(stream, secure)
	if c.Start(); p.opts.StartTLS && !secure {
		return c.StartTLS(config)
	}
	return nil
}

// reuse is use for an idle connection. It gives up early if the server is silent, so that time is left
// for a new one. The other idle connections have probably met the same fault, so it closes them too.
func (p *pool) reuse(ctx context.Context, c *conn, f func(*conn) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(dial.ReusePatience(ctx, time.Duration(c.socket.slowest.Load())), func() {
		if c.socket.silent() {
			cancel()
		}
	})
	defer patience.Stop()
	err := p.use(ctx, c, f)
	if !answered(err) && c.socket.silent() {
		p.take(nil)
	}
	return err
}

// use calls f, which the end of ctx interrupts, and then keeps or closes c.
func (p *pool) use(ctx context.Context, c *conn, f func(*conn) error) error {
	stop := context.AfterFunc(ctx, func() { _ = c.socket.Close() })
	c.socket.asked.Store(new(time.Now()))
	err := f(c)
	if intact := stop(); intact && answered(err) && p.opts.IdleTimeout > 0 {
		c.used = time.Now()
		select {
		case p.idle <- c:
			return err
		default:
		}
	} else if !intact && !answered(err) {
		err = errors.New("timed out")
	}
	c.close()
	return err
}

// take returns an idle connection to server, or nil. It closes the unfit ones that it meets.
func (p *pool) take(server *url.URL) *conn {
	for {
		select {
		case c := <-p.idle:
			if c.server == server && !c.IsClosing() && time.Since(c.used) < p.opts.IdleTimeout {
				return c
			}
			c.close()
		default:
			return nil
		}
	}
}
