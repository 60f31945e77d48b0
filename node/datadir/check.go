package datadir

import (
	"errors"
	"os"
)

// Check reports why Open would refuse the content of path. It ignores locks and access errors, and
// changes nothing.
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
