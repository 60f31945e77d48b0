//go:build !short_log

package journal

// Defaults of Options.
const (
	fileSize = 64 << 20
	cache    = 4 << 20
)

// largeWrite is the average length of writes from which new files are not filled. Filling doubles
// the bytes of a file's first use. Without it, each sync in that use also writes some pages of the
// file system's metadata.
const largeWrite = 24 << 10
