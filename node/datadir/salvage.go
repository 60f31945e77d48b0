package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/filelock"
)

// Unreadable is a file of which the disk does not deliver everything.
type Unreadable struct {
	Path       string
	Lost, Size int64  // bytes
	Kept       string // the name of the original, once the lost bytes are given up
}

// Salvage reads all files of a stopped node, and reports those that cannot be read in full. With
// giveUp it replaces the lost bytes with zeros, which the next start repairs as damage.
func Salvage(path string, giveUp bool, report func(Unreadable)) error {
	_, original := os.Stat(filepath.Join(path, markerName))
	_, spare := os.Stat(filepath.Join(path, markerCopy))
	if original != nil && spare != nil {
		return unusable(path, "has no "+markerName, original)
	}
	lock, err := takeLock(path)
	if err != nil {
		return err
	}
	defer filelock.Close(lock)
	found, err := survey(path)
	if err != nil {
		return err
	}
	// A new lock file is not locked, so it comes last.
	if i := slices.IndexFunc(found, func(u Unreadable) bool { return u.Path == lock.Name() }); i >= 0 {
		found[i], found[len(found)-1] = found[len(found)-1], found[i]
	}
	for _, u := range found {
		if giveUp {
			if u.Lost, u.Kept, err = diskread.WriteOff(u.Path); err != nil {
				return err
			}
		}
		if u.Lost > 0 {
			report(u)
		}
	}
	return nil
}

// survey follows symbolic links to directories, as the node does.
func survey(dir string) (found []Unreadable, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if stray(e.Name()) || strings.HasSuffix(e.Name(), diskread.KeptSuffix) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // a link to nothing
		case err != nil:
			return nil, err
		case info.IsDir():
			more, err := survey(path)
			if err != nil {
				return nil, err
			}
			found = append(found, more...)
		case info.Mode().IsRegular():
			lost, err := diskread.Survey(path)
			if err != nil {
				return nil, err
			}
			if lost > 0 {
				found = append(found, Unreadable{Path: path, Lost: lost, Size: info.Size()})
			}
		}
	}
	return found, nil
}
