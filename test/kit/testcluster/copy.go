package testcluster

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// CopyData returns a copy of the data directory of a node that is down.
func (n *Node) CopyData() (dir string, err error) {
	if dir, err = os.MkdirTemp(n.c.dir, "copy"); err != nil {
		return "", err
	}
	return dir, copyDir(dir, n.Config.DataDir)
}

// copyDir copies the content of a directory into an empty one.
func copyDir(to, from string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		switch {
		case err != nil:
			return err
		case e.IsDir():
			return os.MkdirAll(filepath.Join(to, name), info.Mode())
		}
		return copyFile(filepath.Join(to, name), filepath.Join(from, name), info)
	})
}

// copyFile skips holes, which are most of the store's files.
func copyFile(to, from string, info fs.FileInfo) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, info.Mode())
	if err != nil {
		return err
	}
	for start, end := int64(0), int64(0); end < info.Size() && err == nil; {
		if start, end, err = nextData(in, end, info.Size()); err == nil {
			_, err = io.Copy(io.NewOffsetWriter(out, start), io.NewSectionReader(in, start, end-start))
		}
	}
	return errors.Join(err, out.Truncate(info.Size()), out.Close())
}

// nextData returns the first range of a file from at on that is no hole.
func nextData(f *os.File, at, size int64) (start, end int64, err error) {
	if runtime.GOOS != "linux" {
		return at, size, nil
	}
	const seekData, seekHole = 3, 4
	if start, err = f.Seek(at, seekData); errors.Is(err, syscall.ENXIO) {
		return size, size, nil
	} else if err == nil {
		end, err = f.Seek(start, seekHole)
	}
	return start, end, err
}
