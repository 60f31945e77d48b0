package volume

import (
	"os"

	"golang.org/x/sys/unix"
)

// allocate gives a range of f its space on the disk.
var allocate = func(f *os.File, from, to int64) error {
	return os.NewSyscallError("fallocate", unix.Fallocate(int(f.Fd()), 0, from, to-from))
}
