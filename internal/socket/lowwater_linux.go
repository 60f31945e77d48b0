package socket

import "syscall"

// SetLowWater makes the kernel report raw as readable only from n bytes on. raw may be nil.
func SetLowWater(raw syscall.RawConn, n int) {
	if raw != nil { // both calls fail only for a closed socket, which the next read reports
		_ = raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, n) })
	}
}
