//go:build linux && !race

package socket

import (
	"syscall"
	"unsafe"
)

// Reading from and writing to a socket that does not block needs no help from Go's scheduler. The
// usual system calls announce themselves to it, and each that ends a time in which the process
// slept wakes up the scheduler's watchdog thread, which costs more than the call.

func readNow(fd uintptr, b []byte) (int, error) { return now(syscall.SYS_READ, fd, b) }

func writeNow(fd uintptr, b []byte) (int, error) { return now(syscall.SYS_WRITE, fd, b) }

func now(call, fd uintptr, b []byte) (int, error) {
	return result(syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b))))
}

func readBothNow(fd uintptr, a, b []byte) (int, error) {
	parts := [...]syscall.Iovec{{Base: unsafe.SliceData(a)}, {Base: unsafe.SliceData(b)}}
	parts[0].SetLen(len(a))
	parts[1].SetLen(len(b))
	return result(syscall.RawSyscall(syscall.SYS_READV, fd, uintptr(unsafe.Pointer(&parts)), uintptr(len(parts))))
}

func result(n, _ uintptr, errno syscall.Errno) (int, error) {
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}
