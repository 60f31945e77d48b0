package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

// Listen opens a listener for each address (host:port, IPv6 hosts in brackets, an empty host for all addresses of both families)
// and starts to accept. It opens all of them or none, but for those of the IPv6 loopback where the machine has no IPv6, if there are
// others.
func (s *Server) Listen(ctx context.Context, addresses ...string) error {
	return s.listen(ctx, nil, addresses)
}

// ListenTLS is Listen for AMQP over TLS. It uses config as it is; config's callbacks are called by the goroutines of connections.
func (s *Server) ListenTLS(ctx context.Context, config *tls.Config, addresses ...string) error {
	return s.listen(ctx, config, addresses)
}

func (s *Server) listen(ctx context.Context, secure *tls.Config, addresses []string) error {
	var opened []net.Listener
	for i, a := range addresses {
		l, err := s.socket(ctx, a)
		if lacksIPv6(a, err) && len(opened)+len(addresses)-i > 1 {
			s.log.Info("not listening on the IPv6 loopback, which this machine does not have", "address", a)
			continue
		}
		if err != nil {
			for _, l := range opened {
				_ = l.Close()
			}
			return fmt.Errorf("listen for AMQP: %w", err)
		}
		opened = append(opened, l)
	}
	for _, l := range opened {
		if err := s.serve(listener{Listener: l, secure: secure}); err != nil {
			return err
		}
	}
	return nil
}

// lacksIPv6 reports whether err says of the address, if that is of the IPv6 loopback, that there is no IPv6.
func lacksIPv6(address string, err error) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == net.IPv6loopback.String() && (errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT))
}

func (s *Server) socket(ctx context.Context, address string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAlive: -1, Control: s.opts.TCP.control} // keepalive is set by tune
	l, err := lc.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	var told time.Time
	return socket.KeepSpare(l, s.opts.SpareDescriptors, func(nc net.Conn) {
		if time.Since(told) > time.Minute {
			told = time.Now()
			s.log.Error("connections are refused: file descriptors are nearly used up, raise their limit (LimitNOFILE, ulimit -n)",
				"address", address, "peer", nc.RemoteAddr().String())
		}
	}), nil
}

// errStopped is returned for listeners that come too late.
var errStopped = errors.New("server is stopped")

// Serve starts to accept on l, which belongs to the server from then on. It does not wait.
func (s *Server) Serve(l net.Listener) error { return s.serve(listener{Listener: l}) }

// listener is where connections come from.
type listener struct {
	net.Listener
	secure *tls.Config // nil: plain
	closed bool        // because of Refuse
}

func (s *Server) serve(l listener) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		_ = l.Close()
		return errStopped
	}
	if l.closed = s.refusing; l.closed {
		_ = l.Close()
	} else {
		s.startAccept(l)
	}
	s.listeners = append(s.listeners, l)
	return nil
}

// startAccept begins to accept on l. mu is held, and the server is not stopping.
func (s *Server) startAccept(l listener) {
	s.running.Go(func() { s.accept(l) })
	s.log.Info("listening for AMQP", "address", l.Addr().String(), "tls", l.secure != nil)
}

// closeListeners ends accepting. mu is held.
func (s *Server) closeListeners() {
	for i := range s.listeners {
		_ = s.listeners[i].Close()
		s.listeners[i].closed = true
	}
}

// reopenPause is the time between attempts to listen again on an address that another process has taken.
const reopenPause = time.Second

// reopen listens again on the addresses of the listeners that are closed. mu is held.
func (s *Server) reopen() {
	for i := range s.listeners {
		if s.stopping {
			return
		}
		if err := s.reopenOne(i); err != nil {
			s.log.Error("cannot listen for AMQP again, trying on", "address", s.listeners[i].Addr().String(), "error", err)
			s.running.Go(func() {
				for done := false; !done && s.sleep(reopenPause); {
					s.mu.Lock()
					done = s.refusing || s.stopping || s.reopenOne(i) == nil
					s.mu.Unlock()
				}
			})
		}
	}
}

// reopenOne opens a listener unless it is open. mu is held.
func (s *Server) reopenOne(i int) error {
	l := &s.listeners[i]
	if !l.closed {
		return nil
	}
	again, err := s.socket(context.Background(), l.Addr().String())
	if err != nil {
		return err
	}
	l.Listener, l.closed = again, false
	s.startAccept(*l)
	return nil
}

// Addrs returns the addresses of the listeners for plain AMQP, also while they are closed because of Refuse.
func (s *Server) Addrs() []net.Addr { return s.addrs(false) }

// TLSAddrs returns the addresses of the listeners for AMQP over TLS.
func (s *Server) TLSAddrs() []net.Addr { return s.addrs(true) }

func (s *Server) addrs(secure bool) []net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	var addrs []net.Addr
	for _, l := range s.listeners {
		if (l.secure != nil) == secure {
			addrs = append(addrs, l.Addr())
		}
	}
	return addrs
}

// maxAcceptPause bounds the pause after a failed accept, as when file descriptors have run out.
const maxAcceptPause = time.Second

func (s *Server) accept(l listener) {
	pause := time.Duration(0)
	for {
		nc, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			pause = min(max(2*pause, 5*time.Millisecond), maxAcceptPause)
			s.log.Error("cannot accept a connection", "address", l.Addr().String(), "cause", err, "pause", pause)
			if !s.sleep(pause) {
				return
			}
			continue
		}
		pause = 0
		if err := s.opts.TCP.tune(nc, l.Addr().String()); err != nil {
			s.log.Debug("socket gone before it was served", "peer", nc.RemoteAddr().String(), "cause", err)
			_ = nc.Close()
			continue
		}
		s.take(nc, l.secure)
	}
}

// sleep waits for d in short steps; it returns false when the server stops.
func (s *Server) sleep(d time.Duration) bool {
	const step = 50 * time.Millisecond
	for ; ; d -= step {
		s.mu.Lock()
		stopping := s.stopping
		s.mu.Unlock()
		if stopping || d <= 0 {
			return !stopping
		}
		time.Sleep(min(d, step))
	}
}

// ServeConn serves a connection that was accepted elsewhere, and closes it in the end. It does not wait.
func (s *Server) ServeConn(nc net.Conn) { s.take(nc, nil) }

func (s *Server) take(nc net.Conn, secure *tls.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping || s.refusing || s.handshakes >= s.opts.MaxHandshakes {
		s.log.Debug("connection refused", "peer", nc.RemoteAddr().String(), "handshakes", s.handshakes)
		_ = nc.Close()
		return
	}
	s.handshakes++
	c := newConn(s, nc, s.nextID.Add(1), secure)
	s.conns[c] = struct{}{}
	s.running.Go(func() {
		c.serve()
		var last Traffic
		last.add(c)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
		if c.vhost != "" {
			s.keepTraffic(c.vhost, last)
		}
	})
}

// control sets the buffer sizes of a listener. Accepted sockets inherit them, and only then does TCP announce a window to match.
func (o *TCPOptions) control(_, address string, rc syscall.RawConn) error {
	receive, send := o.buffers(address)
	var err error
	if cerr := rc.Control(func(fd uintptr) { err = setBuffers(fd, receive, send) }); cerr != nil {
		return cerr
	}
	return err
}
