package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// digHoles writes a file again with a hole for each page of zeros, as a compressing file system does.
func digHoles(t *testing.T, name string) {
	b, err := os.ReadFile(name)
	must(t, err)
	f, err := os.Create(name)
	must(t, err)
	for at := int64(0); at < int64(len(b)); at += pageSize {
		if page := b[at:min(at+pageSize, int64(len(b)))]; !bytes.HasPrefix(zeros[:], page) {
			_, err := f.WriteAt(page, at)
			must(t, err)
		}
	}
	must(t, errors.Join(f.Truncate(int64(len(b))), f.Close()))
}

func TestHoleHidesNothing(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), ValueFile: 16 << 20})
	blank := make([]byte, 300<<10)
	must(t, do(t, s, &block.Op{Kind: block.OpState, Queue: 1, Desc: block.Desc{Size: uint32(len(blank))}, Records: blank}))
	cut := copyDir(t, s.opt.Dir) // with the keys that a power cut leaves
	behind := put(1, 0, 1, 1, 1000)
	must(t, do(t, s, behind))
	values := filepath.Join("values", "000001.vlog")
	must(t, os.Rename(filepath.Join(copyDir(t, s.opt.Dir), values), filepath.Join(cut, values)))
	closeStore(t, s)
	digHoles(t, filepath.Join(cut, values))
	if lostOf(t, cut, []*block.Op{behind}) > 0 {
		t.Error("the confirmed block behind the hole is lost")
	}
}

// The checksum of the last entry may end with zeros that lie in the last hole.
func TestMapReachesIntoLastHole(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "file")
	want := append(bytes.Repeat([]byte{1}, int(pageSize)), 0, 0, 0, 0)
	must(t, errors.Join(os.WriteFile(name, want[:pageSize], 0o600), os.Truncate(name, 1<<20)))
	must(t, withFile(name, func(b []byte) error {
		if !bytes.HasPrefix(b, want) {
			t.Errorf("%d bytes are mapped, want at least %d", len(b), len(want))
		}
		return nil
	}))
}
