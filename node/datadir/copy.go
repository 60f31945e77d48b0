package datadir

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/internal/durable"
)

// Copy copies a file or a directory to a new name, and syncs all but the parent of that. It follows
// symbolic links, so that nothing in the copy leads to the original. Zeros take no space.
func Copy(ctx context.Context, from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	} else if !info.IsDir() {
		return copyFile(ctx, from, to, info.Mode().Perm())
	}
	entries, err := os.ReadDir(from)
	if err := errors.Join(err, os.Mkdir(to, info.Mode().Perm())); err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == "lost+found" { // of a volume of its own; only root may read it
			continue
		}
		if err := Copy(ctx, filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return durable.SyncDir(to)
}

// copyPiece is the size of the smallest hole in a copy.
const copyPiece = 64 << 10

func copyFile(ctx context.Context, from, to string, perm os.FileMode) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	piece, zeros := make([]byte, copyPiece), make([]byte, copyPiece)
	for at := int64(0); ctx.Err() == nil; {
		n, err := in.Read(piece)
		if errors.Is(err, io.EOF) {
			return errors.Join(out.Truncate(at), out.Sync())
		}
		if err == nil && !bytes.Equal(piece[:n], zeros[:n]) {
			_, err = out.WriteAt(piece[:n], at)
		}
		if at += int64(n); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
