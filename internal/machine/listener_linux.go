package machine

import (
	"net"
	"sync/atomic"
	"syscall"
)

// exclusive returns a listener whose address is free as soon as Close returns. A child process shares
// all sockets between its fork and its exec, and a plain Close leaves it listening meanwhile.
func exclusive(l *net.TCPListener) net.Listener { return &listener{TCPListener: l} }

type listener struct {
	*net.TCPListener
	closing atomic.Bool // set before the shutdown, which fails Accept with EINVAL
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	c, err := l.TCPListener.Accept()
	if err != nil && l.closing.Load() {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	return c, err
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.closing.Store(true)
	if raw, err := l.SyscallConn(); err == nil {
		// Either call fails only at a second Close, which reports that below.
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
	}
	return l.TCPListener.Close()
}
