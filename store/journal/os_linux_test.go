package journal

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// filled reports whether all of a file was written. ext4 shows what is only allocated as a hole,
// unless it is in the page cache.
func filled(t *testing.T, name string, size int64) bool {
	f, err := os.Open(name)
	testmust.Succeed(t, err)
	defer f.Close()
	evict(f)
	hole, err := f.Seek(0, unix.SEEK_HOLE)
	testmust.Succeed(t, err)
	return hole == size
}

func TestFilesThatMayStayUnusedAreNotFilled(t *testing.T) {
	t.Parallel()
	const size = 8 << 20
	probe, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	testmust.Succeed(t, err)
	defer probe.Close()
	allocates := allocate(probe, size) // other file systems fill every file
	for _, quiet := range []bool{false, true} {
		path := t.TempDir()
		d, err := Dir(path, 0)
		testmust.Succeed(t, err)
		j, err := Open(Options{Disk: d, FileSize: size, Quiet: quiet})
		testmust.Succeed(t, err)
		defer j.Close()
		j.KeepReserve()
		testmust.Succeed(t, j.Log(1).StoreLog(&raft.Log{Index: 1}))
		first, reserve := filepath.Join(path, fileName(1)), filepath.Join(path, fileName(2))
		testwait.Until(t, "no reserve", func() bool { _, err := os.Stat(reserve); return err == nil })
		if got, want := filled(t, first, size), !quiet || !allocates; got != want {
			t.Errorf("quiet %t: the first file is filled: %t, want %t", quiet, got, want)
		}
		if got := filled(t, reserve, size); got == allocates {
			t.Errorf("quiet %t: the reserve is filled: %t, want %t", quiet, got, !allocates)
		}
	}
}
