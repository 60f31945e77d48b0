package datadir

import (
	"errors"
	"os"
)

// Check says whether Open would refuse a path for what is there. It changes nothing, and takes a path that it may not look into, or that a
// node has open.
func Check(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return nil // Open makes it, or says why not
	}
	if !info.IsDir() {
		return &Error{path, ErrNotDir, "is not a directory"}
	}
	if _, err := readMarker(path); err != nil && !errors.Is(err, ErrUnusable) {
		return err
	}
	return nil
}
