package transport

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent is how much the kernel takes, in bytes, beyond what is on its way to the client. The answers of a distant one come in bursts, and what they make
// room for must be there already, or the kernel takes the line for slower than it is: with a quarter of this a client at 100 ms got a sixth less.
const maxUnsent = 1 << 20

// boundUnsent has a send buffer that grows with the distance of its client hold little for one who does not read: what waits there can go to no
// other consumer.
func boundUnsent(tc *net.TCPConn) error {
	rc, err := tc.SyscallConn()
	if err != nil {
		return err
	}
	cerr := rc.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
	})
	if cerr != nil {
		return cerr
	}
	return err
}
