package journal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

// TestAppends fills a real file again and again with writes of any length, and opens it anew in
// between. Meanwhile somebody reads the latest bytes, so that the page cache reads ahead into what
// is about to be written. Each read has to see what was written last.
func TestAppends(t *testing.T) {
	for name, size := range map[string]int64{"whole blocks": 3 * maxDirect, "only allocated": 2 * maxDirect, "a part of a block at the end": 3*maxDirect - 8} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			path := t.TempDir()
			d, err := Dir(path, 0)
			check(err)
			source := rand.NewChaCha8([32]byte{})
			r := rand.New(source)
			want := make([]byte, size)
			_, _ = source.Read(want[:fileHead])
			if name == "only allocated" {
				d = allocating(d)
			}
			f, err := d.Create("file", want[:fileHead], size)
			check(err)
			defer func() { check(f.Close()) }()
			same := func(when string) {
				t.Helper()
				got, err := os.ReadFile(filepath.Join(path, "file"))
				if check(err); !bytes.Equal(got, want) {
					t.Fatalf("%s the file of %d bytes is not what was written", when, len(got))
				}
			}
			same("at first")
			for range 4 {
				_, _ = source.Read(want[fileHead:])
				half := fileHead + r.Int64N(size/4)
				appendTo(t, f, r, want, fileHead, half)
				check(f.Close())
				f, err = d.Open("file")
				check(err)
				appendTo(t, f, r, want, half, size)
				check(f.Sync())
				same("in the end")
			}
		})
	}
}

// refusing fails every direct write.
type refusing struct{ err error }

func (r refusing) WriteAt([]byte, int64) (int, error) {
	return 0, &os.PathError{Op: "write", Err: r.err}
}
func (refusing) Close() error { return nil }

// TestDirectWriteFails has the page cache take over if a device cannot do direct writes, but not if
// it is broken.
func TestDirectWriteFails(t *testing.T) {
	for cause, want := range map[error]error{syscall.EINVAL: nil, syscall.EIO: syscall.EIO} {
		f, err := os.Create(filepath.Join(t.TempDir(), "file"))
		if err != nil {
			t.Fatal(err)
		}
		o := &osFile{f: f, direct: refusing{cause}}
		_, err = o.WriteAt([]byte("entry"), 0)
		got, _ := os.ReadFile(f.Name())
		if !errors.Is(err, want) || (string(got) == "entry") != (want == nil) {
			t.Errorf("%v: error %v, and the file has %q; want error %v", cause, err, got, want)
		}
		if err := o.Close(); err != nil {
			t.Error(err)
		}
	}
}

// appendTo writes want[from:to] in parts, and reads beside that.
func appendTo(t *testing.T, f File, r *rand.Rand, want []byte, from, to int64) {
	var written atomic.Int64
	var done atomic.Bool
	var reader sync.WaitGroup
	written.Store(from)
	reader.Go(func() {
		got := make([]byte, 2*blockLen)
		for last := false; !last; {
			last = done.Load()
			end := written.Load()
			at := max(end-int64(len(got)), 0)
			if _, err := f.ReadAt(got[:end-at], at); err != nil || !bytes.Equal(got[:end-at], want[at:end]) {
				t.Errorf("bytes %d to %d are not what was written (%v)", at, end, err)
				return
			}
		}
	})
	defer reader.Wait()
	defer done.Store(true)
	for at := from; at < to; {
		lengths := []int64{1 + r.Int64N(100), 1 + r.Int64N(3*blockLen), blockLen - at%blockLen, 1 + r.Int64N(maxDirect/8)}
		n := lengths[r.IntN(len(lengths))]
		if r.IntN(20) == 0 {
			n += maxDirect - at%blockLen - r.Int64N(2)*n // to the end of the buffer, or beyond
		}
		n = min(n, to-at)
		if k, err := f.WriteAt(want[at:at+n], at); err != nil || int64(k) != n {
			t.Fatalf("%d of %d bytes were written at %d: %v", k, n, at, err)
		}
		at += n
		written.Store(at)
	}
}
