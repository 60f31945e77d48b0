package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/admin/socket"
)

// TestFindDataDir finds the node that runs, or that was installed.
func TestFindDataDir(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	own, system := filepath.Join(dir, "own"), filepath.Join(dir, "system")
	check := func(state, want string) {
		t.Helper()
		if got := FindDataDir(own, system); got != want {
			t.Errorf("%s: %s, want %s", state, got, want)
		}
	}
	check("nothing there", own)
	if err := os.Mkdir(system, 0o750); err != nil {
		t.Fatal(err)
	}
	check("installed", system)
	if err := os.Mkdir(own, 0o750); err != nil {
		t.Fatal(err)
	}
	check("neither runs", own)
	for _, dir := range []string{system, own} {
		l, err := socket.Listen(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		check("runs", dir)
	}
}
