//go:build !linux

package volume

import "os"

// allocate is nil, because only Linux is asked to allocate space.
var allocate func(f *os.File, from, to int64) error

// Allocated returns the length of a file, because only Linux is asked what it takes on disk.
func Allocated(fi os.FileInfo) int64 { return fi.Size() }
