package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/node/datadir"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestSalvageNeedsConsent(t *testing.T) {
	dir := t.TempDir()
	if err := salvage(io.Discard, dir, true); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("in a directory that is not a node's: %v", err)
	}
	d, err := datadir.Open(dir)
	testmust.Succeed(t, err)
	testmust.Succeed(t, d.Close())
	defer diskread.Inject(dir, func(r diskread.Read) bool { return r.Name == "brokerd.json" })()
	for _, yes := range []bool{false, true} {
		var out strings.Builder
		err := salvage(&out, dir, yes)
		_, unchanged := os.Stat(filepath.Join(dir, "brokerd.json"+diskread.KeptSuffix))
		if (err == nil) != yes || (unchanged == nil) != yes || !strings.Contains(out.String(), "brokerd.json: ") {
			t.Errorf("--yes=%t: %v, %v, and the output %q", yes, err, unchanged, &out)
		}
	}
}
