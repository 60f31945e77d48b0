package store

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/test/kit/testdir"
)

func TestReleasePagesBehindLink(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(testdir.New(t), dir))
	name := filepath.Join(dir, "000001.vlog")
	must(t, os.WriteFile(name, []byte("mapped"), 0o600))
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	b, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(b)) }()
	found := ""
	must(t, releasePages(dir, func(path string) bool { found = path; return true }))
	if found != name {
		t.Errorf("found the mapping %q, want %q", found, name)
	}
}
