package store

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/internal/filelock"
)

// lockDir locks dir against other stores until filelock.Close. It replaces Badger's lock, which begins
// too late for the repairs, and which Badger releases only by closing its file.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "store.lock"), os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return nil, err
	}
	if err := filelock.Try(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("in use by another store: %w", err)
	}
	return f, nil
}
