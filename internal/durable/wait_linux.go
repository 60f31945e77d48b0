//go:build amd64 || arm64

package durable

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"
)

// An ordinary system call keeps its place in Go's scheduler. The scheduler's watchdog thread looks
// at it every 20 µs, and other goroutines wait until the watchdog gives the place away. A sync is
// known to wait, so these functions give it up first. The runtime promises to keep the two entry
// points (go.dev/issue/67401). No code between them may grow the stack or be instrumented, so it
// has no branches.

//go:linkname enterBlocking runtime.entersyscallblock
func enterBlocking()

//go:linkname exitBlocking runtime.exitsyscall
func exitBlocking()

//go:nosplit
//go:norace
//go:noinline
func fdatasync(fd uintptr) syscall.Errno {
	enterBlocking()
	_, _, errno := syscall.RawSyscall6(syscall.SYS_FDATASYNC, fd, 0, 0, 0, 0, 0)
	exitBlocking()
	return errno
}

//go:nosplit
//go:norace
//go:nocheckptr
//go:noinline
func pwriteAndSync(fd uintptr, data unsafe.Pointer, size, at uintptr) (n uintptr, writeErr, syncErr syscall.Errno) {
	enterBlocking()
	n, _, writeErr = syscall.RawSyscall6(syscall.SYS_PWRITE64, fd, uintptr(data), size, at, 0, 0)
	_, _, syncErr = syscall.RawSyscall6(syscall.SYS_FDATASYNC, fd, 0, 0, 0, 0, 0)
	exitBlocking()
	return n, writeErr, syncErr
}

// SyncData makes the content of f durable, including writes through a shared memory map.
func SyncData(f *os.File) error {
	defer runtime.KeepAlive(f)
	for {
		switch errno := fdatasync(f.Fd()); errno {
		case 0:
			return nil
		case syscall.EINTR:
		default:
			return errno
		}
	}
}

// WriteSynced writes b to f at an offset, and makes the content of f durable.
func WriteSynced(f *os.File, b []byte, at int64) error {
	defer runtime.KeepAlive(f)
	n, writeErr, syncErr := pwriteAndSync(f.Fd(), unsafe.Pointer(unsafe.SliceData(b)), uintptr(len(b)), uintptr(at))
	switch {
	case syncErr != 0 && syncErr != syscall.EINTR: // the kernel reports it only once
		return syncErr
	case writeErr != 0 || syncErr != 0 || int(n) < len(b):
		return writeThenSync(f, b, at)
	}
	return nil
}
