package durable

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "file")
	if err := os.WriteFile(name+tempSuffix, []byte("left by a crash"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, content := range []string{"longer", "new"} {
		if err := Replace(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(name)
		if err != nil || string(got) != content {
			t.Errorf("got %q, %v; want %q", got, err, content)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("%d files, %v; want 1", len(files), err)
	}
	// A file that cannot be replaced stays as it is, and nothing is left beside it.
	busy := filepath.Join(dir, "busy")
	if err := os.MkdirAll(filepath.Join(busy, "inside"), 0o700); err != nil {
		t.Fatal(err)
	}
	if Replace(busy, nil, 0o600) == nil {
		t.Error("a directory was replaced")
	}
	if _, err := os.Stat(busy + tempSuffix); !os.IsNotExist(err) {
		t.Errorf("a temporary file is left: %v", err)
	}
}
