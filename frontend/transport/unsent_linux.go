package transport

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent bounds the bytes that the kernel buffers beyond those in flight. A distant client's
// ACKs arrive in bursts, and the kernel underestimates the bandwidth unless data is ready for them:
// with a quarter of this, throughput at 100 ms fell by a sixth.
const maxUnsent = 1 << 20

// boundUnsent keeps an autotuned send buffer small for a client that does not read. Messages in it
// cannot go to another consumer.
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
