package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/brokerd/brokerd/internal/durable"
)

// files is where the files of a backup go: a directory or a tar.
type files struct {
	dir  string // empty for a tar
	tar  *tar.Writer
	sums strings.Builder
}

// newDir creates the directory, or accepts an empty one.
func newDir(dir string) (*files, error) {
	if list, err := os.ReadDir(dir); err == nil && len(list) > 0 {
		return nil, fmt.Errorf("%s is not empty: name a directory that is not there", dir)
	}
	if err := os.MkdirAll(filepath.Join(dir, messagesDir), 0o700); err != nil {
		return nil, err
	}
	return &files{dir: dir}, nil
}

// file is a file being written. For a tar it is buffered, because the header needs the size.
type file struct {
	files *files
	name  string
	size  int64
	sum   hash.Hash
	disk  *os.File
	whole bytes.Buffer
}

func (f *files) create(name string) (*file, error) {
	out := &file{files: f, name: name, sum: sha256.New()}
	if f.dir == "" {
		return out, nil
	}
	var err error
	out.disk, err = os.OpenFile(filepath.Join(f.dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	return out, err
}

func (w *file) Write(b []byte) (int, error) {
	w.size += int64(len(b))
	w.sum.Write(b)
	if w.disk == nil {
		return w.whole.Write(b)
	}
	return w.disk.Write(b)
}

// finish makes the file durable and notes its checksum.
func (w *file) finish() error {
	w.files.note(hex.EncodeToString(w.sum.Sum(nil)), w.name)
	if w.disk != nil {
		return errors.Join(w.disk.Sync(), w.disk.Close())
	}
	h := &tar.Header{Name: w.name, Size: w.size, Mode: 0o600, ModTime: time.Now(), Typeflag: tar.TypeReg}
	if err := w.files.tar.WriteHeader(h); err != nil {
		return err
	}
	_, err := w.whole.WriteTo(w.files.tar)
	return err
}

func (w *file) abandon() {
	if w != nil && w.disk != nil {
		_ = w.disk.Close() // the file is about to be deleted
	}
}

func (f *files) note(sum, name string) { fmt.Fprintf(&f.sums, "%s  %s\n", sum, name) }

func (f *files) write(name string, content io.Reader) error {
	w, err := f.create(name)
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, content); err != nil {
		w.abandon()
		return err
	}
	return w.finish()
}

// link takes over a file of messages from another backup.
func (f *files) link(from *Backup, name string) error {
	old, next := filepath.Join(from.dir, name), filepath.Join(f.dir, name)
	if err := os.Link(old, next); err == nil {
		f.note(from.sums[name], name)
		return nil
	}
	in, err := os.Open(old) // on another file system
	if err != nil {
		return err
	}
	defer in.Close()
	return f.write(name, in)
}

// finish writes the checksums, which complete the backup.
func (f *files) finish() error {
	sums := []byte(f.sums.String())
	if f.dir == "" {
		return errors.Join(f.write(sumsFile, bytes.NewReader(sums)), f.tar.Close())
	}
	if err := durable.SyncDir(filepath.Join(f.dir, messagesDir)); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(f.dir, sumsFile), sums, 0o600)
}
