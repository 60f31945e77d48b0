package logsink

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestFailedWriteLeavesNoHalfLine limits all files of the process, so its own is large and sparse.
func TestFailedWriteLeavesNoHalfLine(t *testing.T) {
	const size = 64 << 20
	f := File{Path: filepath.Join(t.TempDir(), "log")}
	must(t, os.WriteFile(f.Path, nil, 0o600))
	must(t, os.Truncate(f.Path, size))
	var old syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &old))
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: size + 3, Max: old.Max}))
	n, failed := fmt.Fprintln(f, "too long")
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old))
	info, err := os.Stat(f.Path)
	if must(t, err); failed == nil || n != 0 || info.Size() != size {
		t.Errorf("got %d, %v and %d more bytes, want an error and none", n, failed, info.Size()-size)
	}
}
