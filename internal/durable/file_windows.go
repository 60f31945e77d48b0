package durable

import (
	"os"
	"path/filepath"
)

// SyncOpenDir does nothing: Windows refuses to sync a directory that is open for reading.
func SyncOpenDir(*os.File) error { return nil }

// OpenFile is os.OpenFile for a file that is renamed or removed while it is open. That needs
// FILE_SHARE_DELETE, which package os sets only for the files of a Root.
func OpenFile(name string, flag int, perm os.FileMode) (*os.File, error) {
	root, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.OpenFile(filepath.Base(name), flag, perm)
}

// CopyOwner does nothing, because a new file inherits the rights of its directory.
func CopyOwner(*os.File, os.FileInfo) error { return nil }
