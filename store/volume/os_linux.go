package volume

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// allocate gives a range of f its space on the disk.
var allocate = func(f *os.File, from, to int64) error {
	return os.NewSyscallError("fallocate", unix.Fallocate(int(f.Fd()), 0, from, to-from))
}

// Allocated returns the bytes that a file takes on disk. The store's newest files are sparse, and much
// longer.
func Allocated(fi os.FileInfo) int64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return fi.Size()
}
