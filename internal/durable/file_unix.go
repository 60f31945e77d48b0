//go:build unix

package durable

import (
	"os"
	"syscall"
)

// SyncOpenDir is SyncDir for a directory that is open.
func SyncOpenDir(dir *os.File) error { return dir.Sync() }

// OpenFile is os.OpenFile for a file that is renamed or removed while it is open.
func OpenFile(name string, flag int, perm os.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

// CopyOwner gives f the owner of another file, if root has made f to replace that.
func CopyOwner(f *os.File, other os.FileInfo) error {
	if st, ok := other.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 {
		return f.Chown(int(st.Uid), int(st.Gid))
	}
	return nil
}
