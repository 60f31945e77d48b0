package socket

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SetLowWater makes the kernel report raw as readable only from n bytes on. raw may be nil. Like a read,
// the call bypasses the scheduler, see now_linux.go.
func SetLowWater(raw syscall.RawConn, n int) {
	if raw == nil {
		return
	}
	// Both calls fail only for a closed socket, which the next read reports.
	_ = raw.Control(func(fd uintptr) {
		v := int32(n)
		_, _, _ = syscall.RawSyscall6(unix.SYS_SETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, uintptr(unsafe.Pointer(&v)), unsafe.Sizeof(v), 0)
	})
}
