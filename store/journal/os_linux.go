package journal

import (
	"os"

	"golang.org/x/sys/unix"
)

// datasync makes the content of f durable.
func datasync(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

// openDirect opens a file for writes that bypass the page cache. Some file systems refuse that.
func openDirect(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT, 0)
}
