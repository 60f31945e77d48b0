package store

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// lostPage returns what a read of a mapped file that has lost its pages panics with.
func lostPage(t *testing.T) (p any) {
	name := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(name, make([]byte, 1<<16), 0o600))
	b, unmap, err := mapFile(name)
	must(t, err)
	defer unmap()
	must(t, os.Truncate(name, 0))
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { p = recover() }()
	return int(b[1<<15])
}

// TestPassingFault has a disk not deliver a page: that may pass, so nothing counts as damaged at
// once.
func TestPassingFault(t *testing.T) {
	var f faults
	p := lostPage(t)
	if err := f.errorOf(p); !errors.Is(err, errFault) || errors.Is(err, block.ErrCorrupt) || !f.any.Load() {
		t.Errorf("a page that is not there: %v", err)
	}
	if err := f.errorOf("length out of range"); errors.Is(err, errFault) || !errors.Is(err, block.ErrCorrupt) {
		t.Errorf("a damaged length: %v", err)
	}
	attempts := 1
	for f.shouldRetry(blockID{1, 2}) {
		attempts++
	}
	if attempts != maxFaults || !f.shouldRetry(blockID{1, 3}) {
		t.Errorf("a block counts as damaged after %d attempts, want %d, and others are no better", attempts, maxFaults)
	}
}
