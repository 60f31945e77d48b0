package diskread

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestRule(t *testing.T) {
	path := func(op string, err error) error { return &fs.PathError{Op: op, Path: "file", Err: err} }
	for _, c := range []struct {
		err            error
		failed, ofDisk bool
	}{
		{nil, false, false},
		{io.EOF, false, false},
		{errors.New("wrong checksum"), false, false},
		{path("open", syscall.ENOENT), false, false},
		{path("open", syscall.EMFILE), true, false},
		{path("open", syscall.EACCES), true, false},
		{path("read", syscall.EISDIR), true, false},
		{path("open", syscall.ESTALE), true, true},
		{path("read", syscall.ETIMEDOUT), true, true},
		{errors.Join(path("open", syscall.ENOENT), syscall.EIO), true, true},
		{Retyped(fmt.Errorf("a library: %v", syscall.EIO)), true, true},
	} {
		if Failed(c.err) != c.failed || OfDisk(c.err) != c.ofDisk {
			t.Errorf("%v: failed is %t, of the disk %t", c.err, Failed(c.err), OfDisk(c.err))
		}
	}
}

// Each round loses another page. The last round has a fault that passes at once.
func TestWriteOff(t *testing.T) {
	dir := t.TempDir()
	name, want := filepath.Join(dir, "file"), bytes.Repeat([]byte{7}, pieceLen+100)
	testmust.Succeed(t, os.WriteFile(name, want, 0o600))
	files := map[string][]byte{name: want}
	for _, c := range []struct{ at, failures, lost int64 }{{pageLen, 99, pageLen}, {pieceLen, 99, 100}, {0, 2, 0}} {
		stop := Inject(dir, func(r Read) bool {
			if c.at < r.From || c.at >= r.To {
				return false
			}
			c.failures--
			return c.failures >= 0
		})
		lost, kept, err := WriteOff(name)
		stop()
		if err != nil || lost != c.lost || files[kept] != nil {
			t.Fatalf("a fault at %d: %d bytes are lost, and the original is %q: %v", c.at, lost, kept, err)
		}
		if lost > 0 {
			files[kept] = bytes.Clone(want)
		}
		clear(want[c.at:][:lost])
	}
	for name, want := range files {
		if got, err := File(name); !bytes.Equal(got, want) {
			t.Errorf("%s has other content: %v", name, err)
		}
	}
}
