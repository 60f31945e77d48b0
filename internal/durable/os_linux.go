package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncData makes the content of f durable, including writes through a shared memory map.
func SyncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

// FreeBytes returns the bytes that an unprivileged process can still write in the file system of
// dir.
func FreeBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	for {
		err := unix.Statfs(dir, &st)
		if err == unix.EINTR {
			continue
		}
		return int64(st.Bavail) * st.Bsize, err
	}
}
