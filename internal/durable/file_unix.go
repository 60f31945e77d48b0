//go:build unix

package durable

import "os"

// SyncOpenDir is SyncDir for a directory that is open.
func SyncOpenDir(dir *os.File) error { return dir.Sync() }

// OpenFile is os.OpenFile for a file that is renamed or removed while it is open.
func OpenFile(name string, flag int, perm os.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}
