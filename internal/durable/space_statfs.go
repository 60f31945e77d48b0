//go:build linux || darwin || freebsd

package durable

import "golang.org/x/sys/unix"

// Space returns the bytes that an unprivileged process can still write in the file system of dir,
// and the size of that file system.
func Space(dir string) (free, size int64, err error) {
	var st unix.Statfs_t
	for {
		err := unix.Statfs(dir, &st)
		if err == unix.EINTR {
			continue
		}
		free, size = bytesOf(&st)
		return free, size, err
	}
}

func bytesOf(st *unix.Statfs_t) (free, size int64) {
	unit := blockUnit(st)
	return int64(st.Bavail) * unit, int64(st.Blocks) * unit
}
