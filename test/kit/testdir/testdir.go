// Package testdir gives tests directories whose paths break code that takes a path for a pattern,
// a URL, a format string or words of a shell.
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
