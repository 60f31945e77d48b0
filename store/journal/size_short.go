//go:build short_log

package journal

// These go with the short logs that the package replica keeps with this build tag.
const (
	fileSize = 4 << 20
	cache    = 1 << 20
)

// largeWrite leaves all files but the first unfilled, so that power cuts meet both kinds.
const largeWrite = 1
