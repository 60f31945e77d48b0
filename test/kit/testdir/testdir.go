// Package testdir provides temporary directories for tests. Their paths contain special characters,
// which expose code that treats a path as a glob, a URL, a format string or shell words.
package testdir

import (
	"os"
	"path/filepath"
	"testing"
)

// Name is the name of such a directory.
const Name = "dé jà [1] *%d?#"

// New returns an empty directory that is removed at the end of the test.
func New(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), Name)
	if err := os.Mkdir(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	return dir
}
