package volume

import (
	"os"

	"golang.org/x/sys/unix"
)

// allocate gives f size bytes of the disk.
var allocate = func(f *os.File, size int64) error {
	return os.NewSyscallError("fallocate", unix.Fallocate(int(f.Fd()), 0, 0, size))
}
