package journal

import (
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
)

// osFile is a file of a [Dir]. Writes use direct I/O where possible: they are synced at once and
// rarely read, so the page cache would only cost time, especially when memory is short. Reads use
// the page cache for its read-ahead; Linux invalidates the pages that a direct write changes.
type osFile struct {
	f *os.File
	// direct is the same file for direct writes, nil if there are none.
	direct interface {
		io.WriterAt
		io.Closer
	}
	// tail holds the partial last disk block of the previous write, which ended at end.
	tail []byte
	end  int64
}

const (
	// blockLen is the alignment of a direct write's position, length and memory address.
	blockLen = 4 << 10
	// maxDirect is the length of the longest direct write.
	maxDirect = 1 << 20
)

// directBuffers has memory for direct writes.
var directBuffers = sync.Pool{New: func() any {
	b := make([]byte, maxDirect+blockLen)
	return (*[maxDirect]byte)(b[-uintptr(unsafe.Pointer(&b[0]))%blockLen:])
}}

// newOSFile returns f, which has or will have the given size.
func newOSFile(f *os.File, size int64) *osFile {
	o := &osFile{f: f}
	if size%blockLen != 0 { // the last block would make it longer
		return o
	}
	if direct, err := openDirect(f.Name()); err == nil { // else the page cache will do
		o.direct = direct
	}
	return o
}

func (o *osFile) ReadAt(b []byte, at int64) (int, error) {
	return diskread.Reader{File: o.f}.ReadAt(b, at)
}

func (o *osFile) WriteAt(b []byte, at int64) (int, error) {
	if o.direct != nil {
		err := o.writeDirect(b, at)
		if err == nil {
			return len(b), nil
		}
		if !errors.Is(err, syscall.EINVAL) {
			return 0, err
		}
		// The device has larger blocks, or the file system only pretended.
		if err, o.direct = o.direct.Close(), nil; err != nil {
			return 0, err
		}
	}
	return o.f.WriteAt(b, at)
}

// writeDirect extends b to whole disk blocks, with the existing bytes in front and zeros behind,
// and writes them. Writing from huge pages gained 3%, which is within the noise.
func (o *osFile) writeDirect(b []byte, at int64) error {
	buf := directBuffers.Get().(*[maxDirect]byte)
	defer directBuffers.Put(buf)
	before, end := int(at%blockLen), at+int64(len(b))
	from := at - int64(before)
	if at == o.end {
		copy(buf[:], o.tail)
	} else if _, err := o.f.ReadAt(buf[:before], from); err != nil {
		return err
	}
	o.end = -1
	for {
		n := before + copy(buf[before:], b)
		whole := (n + blockLen - 1) / blockLen * blockLen
		clear(buf[n:whole])
		if _, err := o.direct.WriteAt(buf[:whole], from); err != nil {
			return err
		}
		if b = b[n-before:]; len(b) == 0 {
			o.tail, o.end = append(o.tail[:0], buf[n-n%blockLen:n]...), end
			return nil
		}
		before, from = 0, from+maxDirect
	}
}

// Sync covers direct writes, too, which may be in the cache of the disk.
func (o *osFile) Sync() error { return durable.SyncData(o.f) }

func (o *osFile) Size() (int64, error) {
	fi, err := o.f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

func (o *osFile) Close() error {
	if o.direct == nil {
		return o.f.Close()
	}
	return errors.Join(o.direct.Close(), o.f.Close())
}
