//go:build !unix

package diskwatch

import "io/fs"

// device takes all files to be on one file system.
func device(fs.FileInfo) uint64 { return 0 }
