package store

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/internal/folder"
)

// Formats of the names of Badger's logs.
const (
	keyLogName   = "%05d.mem"
	valueLogName = "%06d.vlog"
)

// fileID returns the number in the name of one of Badger's logs or tables, and 0 for other files.
func fileID(name string) uint64 {
	id, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), filepath.Ext(name)), 10, 64)
	if err != nil {
		return 0
	}
	return id
}

// numbered returns the paths of Badger's files with the extension ext in dir, oldest first.
func numbered(dir, ext string) ([]string, error) {
	names, err := folder.Match(dir, "*"+ext)
	slices.SortFunc(names, byAge)
	return slices.DeleteFunc(names, func(name string) bool { return fileID(name) == 0 }), err
}

// renameStrays gives another extension to files such as ._000001.vlog. Badger takes them for logs,
// and refuses to open.
func (s *Store) renameStrays(*damage) error {
	for dir, pattern := range map[string]string{s.opt.Dir: "*.mem", s.values: "*.vlog"} {
		names, err := folder.Match(dir, pattern)
		if err != nil {
			return err
		}
		for _, name := range names {
			if fileID(name) != 0 {
				continue
			}
			if err := os.Rename(name, name+".stray"); err != nil {
				return err
			}
			s.opt.Logger.Info("store: renamed a file of another program", "file", name, "to", name+".stray")
		}
	}
	return nil
}
