package logsink

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// File is a log file. It holds no descriptor, so other programs may move the file.
type File struct {
	Path     string
	Size     int64  // bytes at which it rotates; 0 for never
	At       string // see CheckSchedule; empty for never
	Keep     int    // rotated files
	Compress bool
}

// Write appends a line, after a rotation if one is due. A failed rotation does not lose the line.
func (l File) Write(line []byte) (int, error) {
	info, prepared := os.Stat(l.Path)
	if prepared != nil {
		prepared = os.MkdirAll(filepath.Dir(l.Path), 0o750)
	} else if info.Mode().IsRegular() && info.Size() > 0 && (l.Size > 0 && info.Size() >= l.Size || due(l.At, info.ModTime(), time.Now())) {
		prepared = l.rotate()
	}
	f, err := os.OpenFile(l.Path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return 0, err
	}
	n, err := f.Write(line)
	if err != nil && n > 0 && takeBack(f, n) {
		n = 0
	}
	return n, errors.Join(err, f.Close(), prepared)
}

// takeBack removes the n bytes of a failed write, which would spoil the next line.
func takeBack(f *os.File, n int) bool {
	end, err := f.Seek(0, io.SeekCurrent)
	info, unknown := f.Stat()
	return err == nil && unknown == nil && info.Size() == end && f.Truncate(end-int64(n)) == nil
}

func (l File) archive(i int) string {
	if l.Compress {
		return fmt.Sprint(l.Path, ".", i, ".gz")
	}
	return fmt.Sprint(l.Path, ".", i)
}

func (l File) rotate() error {
	if l.Keep == 0 {
		return os.Remove(l.Path)
	}
	// Only the archives before the first gap move, so a rotation that keeps failing drops only one.
	free := 0
	for ; free < l.Keep-1; free++ {
		if _, err := os.Stat(l.archive(free)); errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	for i := free; i > 0; i-- {
		if err := os.Rename(l.archive(i-1), l.archive(i)); err != nil {
			return err
		}
	}
	if !l.Compress {
		return os.Rename(l.Path, l.archive(0))
	}
	if err := compress(l.archive(0), l.Path); err != nil {
		return errors.Join(err, os.Remove(l.archive(0)))
	}
	return os.Remove(l.Path)
}

func compress(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	z := gzip.NewWriter(out)
	_, err = io.Copy(z, in)
	return errors.Join(err, z.Close(), out.Close())
}
