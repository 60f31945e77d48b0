package durable

import "golang.org/x/sys/unix"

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
