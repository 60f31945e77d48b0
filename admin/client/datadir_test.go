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

func TestOrDevNode(t *testing.T) {
	t.Parallel()
	usual, dev := t.TempDir(), t.TempDir()
	killed, running := filepath.Join(dev, "node1"), filepath.Join(dev, "node2")
	for _, dir := range []string{killed, running} {
		if err := os.Mkdir(dir, 0o750); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(socket.Path(killed), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := OrDevNode(usual, dev); got != usual {
		t.Errorf("nothing runs: %s, want %s", got, usual)
	}
	for _, dir := range []string{running, usual} {
		l, err := socket.Listen(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if got := OrDevNode(usual, dev); got != dir {
			t.Errorf("got %s, want %s", got, dir)
		}
	}
}
