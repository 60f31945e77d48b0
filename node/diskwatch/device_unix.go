//go:build unix

package diskwatch

import (
	"io/fs"
	"syscall"
)

// device identifies the file system of a file.
func device(info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Dev) }
