package datadir

import (
	"path/filepath"
	"slices"
)

// strays are what file systems, file managers and editors leave in any directory.
var strays = []string{
	"lost+found", ".snapshot", ".zfs", ".nfs*", ".Trash*", ".fseventsd", ".Spotlight-V100", "System Volume Information", "$RECYCLE.BIN",
	".DS_Store", "._*", "Thumbs.db", "desktop.ini", ".directory", ".keep", ".gitkeep",
	"*~", ".*.sw?", "#*#", ".#*",
}

func stray(name string) bool {
	return slices.ContainsFunc(strays, func(pattern string) bool {
		is, _ := filepath.Match(pattern, name) // the patterns are well-formed
		return is
	})
}
