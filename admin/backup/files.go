package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"
)

// target is where a backup goes: a Folder, or a tar archive.
type target interface {
	Create(name string) (Writer, error)
	Seal(name string, data []byte) error
}

// files writes the files of a backup, and collects their checksums.
type files struct {
	to   target
	sums strings.Builder
}

// file is a file being written.
type file struct {
	files *files
	name  string
	size  int64
	sum   hash.Hash
	out   Writer
}

func (f *files) create(name string) (*file, error) {
	out, err := f.to.Create(name)
	if err != nil {
		return nil, err
	}
	return &file{files: f, name: name, sum: sha256.New(), out: out}, nil
}

func (w *file) Write(b []byte) (int, error) {
	w.size += int64(len(b))
	w.sum.Write(b)
	return w.out.Write(b)
}

// finish makes the file durable and notes its checksum.
func (w *file) finish() error {
	w.files.note(hex.EncodeToString(w.sum.Sum(nil)), w.name)
	return errors.Join(w.out.Sync(), w.out.Close())
}

func (w *file) abandon() {
	if w != nil {
		_ = w.out.Close() // the file is about to be deleted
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
	if to, ok := f.to.(Folder); ok && to.Share(from.source, name) {
		f.note(from.sums[name], name)
		return nil
	}
	in, err := from.open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	return f.write(name, in)
}

// finish writes the checksums, which complete the backup.
func (f *files) finish(ctx context.Context) error {
	sums := []byte(f.sums.String())
	if to, ok := f.to.(Folder); ok {
		if err := checkUndisturbed(ctx, to, sums); err != nil {
			return err
		}
	}
	return f.to.Seal(sumsFile, sums)
}
