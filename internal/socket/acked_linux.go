package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Acked returns how many bytes the peer has acknowledged since the connection began. ok is false if
// that is not known.
func Acked(raw syscall.RawConn) (n uint64, ok bool) {
	if raw == nil {
		return 0, false
	}
	err := raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			n, ok = info.Bytes_acked, true
		}
	})
	return n, ok && err == nil
}
