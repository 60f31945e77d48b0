package socket

import (
	"net"
	"os"
	"syscall"
)

// The system gives each new file or socket the lowest descriptor that is free. So the number of a
// new one tells how many are in use, and a process in which connections keep out of the highest
// ones always has some left for files.

// Spare returns how many file descriptors connections of clients should leave to the rest of the
// process, 0 if there is no limit that is known.
func Spare() int {
	if limit := descriptorLimit(); limit > 0 {
		return min(max(limit/8, min(limit/4, 32)), 512)
	}
	return 0
}

// Scarce tells whether fewer than spare descriptors are left.
func Scarce(spare int) bool {
	limit := descriptorLimit()
	if limit <= 0 || spare <= 0 {
		return false
	}
	f, err := os.Open(os.DevNull)
	if err != nil {
		return true
	}
	defer f.Close()
	return int(f.Fd()) >= limit-spare
}

// KeepSpare returns a listener that closes connections at once which would leave fewer than spare
// descriptors, after it has called refused with them.
func KeepSpare(l net.Listener, spare int, refused func(net.Conn)) net.Listener {
	if limit := descriptorLimit(); limit > spare && spare > 0 {
		return &sparing{Listener: l, highest: uintptr(limit - spare), refused: refused}
	}
	return l
}

type sparing struct {
	net.Listener
	highest uintptr
	refused func(net.Conn)
}

// Accept implements net.Listener.
func (l *sparing) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || number(c) < l.highest {
			return c, err
		}
		l.refused(c)
		_ = c.Close()
	}
}

// number returns the descriptor of c, 0 if it has none.
func number(c net.Conn) (fd uintptr) {
	s, ok := c.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(n uintptr) { fd = n }) // closed already: nothing to count
	return fd
}
