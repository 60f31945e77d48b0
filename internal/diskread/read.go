package diskread

import (
	"io"
	"io/fs"
	"math"
	"os"
	"runtime/debug"
	"syscall"
)

// File is os.ReadFile.
func File(name string) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	if err := injected(Read{name, 0, int64(len(b))}); err != nil {
		return nil, err
	}
	return b, nil
}

// Reader reads an open file.
type Reader struct{ File *os.File }

// ReadAt implements io.ReaderAt.
func (r Reader) ReadAt(b []byte, at int64) (int, error) {
	if err := injected(Read{r.File.Name(), at, at + int64(len(b))}); err != nil {
		return 0, err
	}
	return r.File.ReadAt(b, at)
}

// Copy writes the content of a file to w.
func Copy(w io.Writer, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, io.NewSectionReader(Reader{f}, 0, math.MaxInt64))
	return err
}

// Mapped calls read, which reads a memory map of the named file on this goroutine. See Guard.
func Mapped(name string, read func() error) error {
	if err := injected(Read{name, 0, math.MaxInt64}); err != nil {
		return err
	}
	return Guard(name, read)
}

// Guard calls f, and returns a read error if the disk does not deliver a page that f touches. That
// would otherwise end the process. f must release its locks by defer. Other panics pass.
func Guard(name string, f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = ioError(name)
		default:
			panic(p)
		}
	}()
	return f()
}

func ioError(name string) error { return &fs.PathError{Op: "read", Path: name, Err: syscall.EIO} }
