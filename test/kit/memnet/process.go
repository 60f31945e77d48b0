package memnet

import (
	"context"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// connectTimeout is how long Linux tries to reach a silent host.
const connectTimeout = 127 * time.Second

// Process owns sockets on a host. An address is host:port, or the absolute path of a Unix socket.
// The only host name is localhost, which like 127.0.0.1 means the process's own host.
type Process struct {
	net    *Network
	host   netip.Addr
	killed bool
}

// Process returns a new process on a host.
func (n *Network) Process(host netip.Addr) *Process { return &Process{net: n, host: host} }

// Kill closes the listeners and resets the connections. What was written still arrives. The process
// can open no more sockets.
func (p *Process) Kill() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.killed = true
	for _, l := range p.net.listeners {
		if l.owner == p {
			l.close()
		}
	}
	for c := range p.net.conns {
		if c.owner == p {
			c.end(syscall.ECONNRESET, syscall.ECONNRESET)
		}
	}
}

// resolve returns an address with its host and port. A Unix socket has port 0.
func (p *Process) resolve(address string) (net.Addr, netip.AddrPort, error) {
	if filepath.IsAbs(address) {
		return &net.UnixAddr{Net: "unix", Name: address}, netip.AddrPortFrom(p.host, 0), nil
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, netip.AddrPort{}, err
	}
	switch host {
	case "", "0.0.0.0", "::", "127.0.0.1", "localhost":
		host = p.host.String()
	}
	at, err := netip.ParseAddrPort(net.JoinHostPort(host, port))
	if err != nil {
		return nil, at, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return net.TCPAddrFromAddrPort(at), at, nil
}

// Listen opens a listener. Port 0 means any port.
func (p *Process) Listen(address string) (net.Listener, error) {
	addr, at, err := p.resolve(address)
	if err != nil {
		return nil, err
	}
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if tcp, ok := addr.(*net.TCPAddr); ok && tcp.Port == 0 {
		tcp.Port = int(p.net.nextPort())
	}
	switch {
	case p.killed || at.Addr() != p.host:
		return nil, opError("listen", addr, syscall.EADDRNOTAVAIL)
	case p.net.listeners[addr.String()] != nil:
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := &listener{owner: p, addr: addr, changed: sync.NewCond(&p.net.mu)}
	p.net.listeners[addr.String()] = l
	return l, nil
}

// Dial connects to a listener, which takes a round trip. It waits while the route is cut.
func (p *Process) Dial(ctx context.Context, address string) (net.Conn, error) {
	addr, at, err := p.resolve(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	n := p.net
	n.mu.Lock()
	r, port := n.route(p.host, at.Addr()), n.nextPort()
	latency := time.Duration(1+port%4) * 100 * time.Microsecond // so that connections overtake each other
	trip := 2 * (latency + r.delay)
	n.mu.Unlock()
	tasks.Sleep(ctx, trip)
	n.mu.Lock()
	defer n.mu.Unlock()
	for r.healed != nil && !p.killed && ctx.Err() == nil {
		healed := r.healed
		n.mu.Unlock()
		select {
		case <-healed:
		case <-ctx.Done():
		}
		n.mu.Lock()
	}
	l := n.listeners[addr.String()]
	switch {
	case ctx.Err() != nil:
		return nil, opError("dial", addr, ctx.Err())
	case l == nil || p.killed || n.walled[addr.String()]:
		return nil, opError("dial", addr, syscall.ECONNREFUSED)
	}
	local := addr
	if at.Port() != 0 {
		local = net.TCPAddrFromAddrPort(netip.AddrPortFrom(p.host, port))
	}
	up, down := newPipe(&n.mu), newPipe(&n.mu)
	way := path{r, latency, n.timeouts[at.Port()]}
	client := &conn{path: way, owner: p, in: down, out: up, local: local, remote: addr}
	server := &conn{path: way, owner: l.owner, in: up, out: down, local: addr, remote: local}
	n.conns[client], n.conns[server] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, server)
	l.changed.Signal()
	return client, nil
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: addr.Network(), Addr: addr, Err: err}
}

type listener struct {
	owner   *Process
	addr    net.Addr
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for ; !l.closed; l.changed.Wait() {
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog[0], l.backlog = nil, l.backlog[1:]
			return c, nil
		}
	}
	return nil, opError("accept", l.addr, net.ErrClosed)
}

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if l.closed {
		return opError("close", l.addr, net.ErrClosed)
	}
	l.close()
	return nil
}

func (l *listener) close() {
	l.closed = true
	delete(l.owner.net.listeners, l.addr.String())
	for _, c := range l.backlog {
		c.end(net.ErrClosed, syscall.ECONNRESET)
	}
	l.changed.Broadcast()
}
