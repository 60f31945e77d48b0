package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/internal/durable"
)

// Source has the files of a backup, whose names are separated by slashes. A failure to reach them
// is an *fs.PathError, so that it does not count as damage.
type Source interface {
	fmt.Stringer
	// Read opens up to size bytes of a file, from offset at. For a missing file, the error wraps
	// fs.ErrNotExist.
	Read(name string, at, size int64) (io.ReadCloser, error)
	// List returns the sorted names of the files and folders at the top. The error wraps
	// fs.ErrNotExist if the source itself is missing.
	List() ([]string, error)
}

// Folder holds a backup or a series of them: a directory, or a prefix in object storage.
type Folder interface {
	Source
	Sub(name string) Folder
	Create(name string) (Writer, error)
	// Share takes over a file without reading it, and reports whether that was possible.
	Share(from Source, name string) bool
	// Seal writes a file all at once, and only after all earlier files are durable.
	Seal(name string, data []byte) error
	// Modified returns when a file was last added.
	Modified() (time.Time, error)
	// Remove deletes the named file, and then the whole folder. Both may be missing. If the named
	// file stays, all stay. Otherwise it deletes as many as it can.
	Remove(first string) error
}

// Writer is a new file. Its content counts only if Sync succeeds, which is called at most once.
type Writer interface {
	io.WriteCloser
	Sync() error
}

// Dir is a Folder in the file system.
type Dir string

func (d Dir) String() string          { return string(d) }
func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// Sub implements Folder.
func (d Dir) Sub(name string) Folder { return Dir(d.path(name)) }

// Read implements Source.
func (d Dir) Read(name string, at, size int64) (io.ReadCloser, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, at, size), f}, nil
}

// List implements Source.
func (d Dir) List() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// Create implements Folder.
func (d Dir) Create(name string) (Writer, error) {
	if err := os.MkdirAll(d.path(messagesDir), 0o700); err != nil {
		return nil, err
	}
	return os.OpenFile(d.path(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// Share implements Folder with a hard link.
func (d Dir) Share(from Source, name string) bool {
	other, ok := from.(Dir)
	return ok && os.Link(other.path(name), d.path(name)) == nil
}

// Seal implements Folder.
func (d Dir) Seal(name string, data []byte) error {
	if err := durable.SyncDir(d.path(messagesDir)); err != nil {
		return err
	}
	return durable.Replace(d.path(name), data, 0o600)
}

// Modified implements Folder.
func (d Dir) Modified() (time.Time, error) {
	info, err := os.Stat(d.path(messagesDir))
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

// Remove implements Folder. Of a symbolic link it deletes only the link.
func (d Dir) Remove(first string) error {
	if info, err := os.Lstat(string(d)); err == nil && info.IsDir() {
		if err := os.Remove(d.path(first)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.RemoveAll(string(d))
}

// Whole makes Writers for a target that takes each file in one piece. It is for one goroutine.
type Whole struct {
	Put   func(name string, data []byte) error // must not keep data unless it fails
	spare []byte                               // the buffer of the last file
}

// Create implements Folder.
func (w *Whole) Create(name string) (Writer, error) {
	f := &wholeFile{bytes.NewBuffer(w.spare), w, name}
	w.spare = nil
	return f, nil
}

// Seal implements Folder.
func (w *Whole) Seal(name string, data []byte) error { return w.Put(name, data) }

type wholeFile struct {
	*bytes.Buffer
	to   *Whole
	name string
}

func (f *wholeFile) Close() error { return nil }

func (f *wholeFile) Sync() error {
	err := f.to.Put(f.name, f.Bytes())
	if err == nil {
		f.to.spare = f.Bytes()[:0]
	}
	return err
}
