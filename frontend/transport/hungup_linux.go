package transport

import (
	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/internal/socket"
)

// HungUp reports whether the client is known to have closed its side. It reads nothing.
func (c *Conn) HungUp() (closed bool) {
	raw := socket.Raw(c.Socket)
	if raw == nil {
		return false
	}
	err := raw.Control(func(fd uintptr) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = err == nil && n > 0
	})
	return closed || err != nil
}
