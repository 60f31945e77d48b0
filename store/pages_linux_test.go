package store

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdir"
)

func TestReleasePagesBehindLink(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(testdir.New(t), dir))
	name := filepath.Join(dir, "000001.vlog")
	must(t, os.WriteFile(name, []byte("mapped"), 0o600))
	_, unmap, err := mapFile(name)
	must(t, err)
	defer unmap()
	found := ""
	must(t, releasePages(dir, func(path string) bool { found = path; return true }))
	if found != name {
		t.Errorf("found the mapping %q, want %q", found, name)
	}
}
