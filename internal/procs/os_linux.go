package procs

import (
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// populate maps the pages of b, which is not empty.
func populate(b []byte, write bool) error {
	advice := uintptr(unix.MADV_POPULATE_READ)
	if write {
		advice = unix.MADV_POPULATE_WRITE
	}
	before := uintptr(unsafe.Pointer(&b[0])) % uintptr(os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MADVISE, uintptr(unsafe.Pointer(&b[0]))-before, before+uintptr(len(b)), advice)
	if errno != 0 {
		return errno
	}
	return nil
}

func systemUsage() (cpu time.Duration, faults int64) {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), int64(u.Majflt)
}
