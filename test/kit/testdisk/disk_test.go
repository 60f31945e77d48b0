//go:build linux && chaos

package testdisk

import (
	"bytes"
	"errors"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if err := Isolate(); err != nil {
		log.Fatal(err)
	}
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestCut requires that a cut keeps what is synced, and that files which are written back lose all,
// none or some of the rest.
func TestCut(t *testing.T) {
	d, page := New(t), os.Getpagesize()
	var names []string
	for i := range 24 {
		names = append(names, filepath.Join(d.Path, string(rune('a'+i))))
		f, err := os.Create(names[i])
		must(t, err)
		for range 16 {
			_, err = f.Write(bytes.Repeat([]byte{'o'}, page))
			must(t, err)
		}
		must(t, f.Sync())
		_, err = f.WriteAt(bytes.Repeat([]byte{'n'}, 16*page), 0)
		must(t, errors.Join(err, f.Close()))
	}
	must(t, d.WriteBack(rand.New(rand.NewPCG(1, 2))))
	must(t, d.Cut())
	must(t, d.Remount())
	outcomes := map[[2]bool]int{}
	for _, name := range names {
		b, err := os.ReadFile(name)
		must(t, err)
		old, recent := bytes.Count(b, []byte{'o'}), bytes.Count(b, []byte{'n'})
		if old+recent != 16*page {
			t.Errorf("%s has lost synced data: %d old and %d new bytes", name, old, recent)
		}
		outcomes[[2]bool{old > 0, recent > 0}]++
	}
	if len(outcomes) != 3 {
		t.Errorf("files by whether they have old and new pages: %v, want all three kinds", outcomes)
	}
}

func TestFreezeAndFail(t *testing.T) {
	d := New(t)
	f, err := os.Create(filepath.Join(d.Path, "file"))
	must(t, err)
	defer f.Close()
	write := func() error { _, err := f.WriteString("text"); return err }

	must(t, d.Freeze())
	written := make(chan error, 1)
	go func() { written <- write() }()
	select {
	case err := <-written:
		t.Fatalf("a write to a frozen disk has ended: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	must(t, d.Thaw())
	must(t, <-written)

	must(t, d.Fail())
	if write() == nil {
		t.Error("a write to a failed disk has succeeded")
	}
	must(t, d.Mend())
	must(t, write())
}

// TestOnlyItsOwn puts another disk of this test at the mount point.
func TestOnlyItsOwn(t *testing.T) {
	d := &Disk{Path: New(t).Path, image: New(t).image}
	for i, err := range []error{d.Cut(), d.Freeze(), d.Fail(), d.WriteBack(rand.New(rand.NewPCG(1, 2))), d.Close()} {
		if !errors.Is(err, errForeign) {
			t.Errorf("operation %d: %v, want %v", i, err, errForeign)
		}
	}
}
