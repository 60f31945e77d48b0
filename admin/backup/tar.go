package backup

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"time"

	"google.golang.org/grpc"
)

// CreateTar writes a backup as a tar archive. On error the archive lacks its checksums.
func CreateTar(ctx context.Context, conn grpc.ClientConnInterface, w io.Writer, o CreateOptions) (Info, error) {
	if o.Since != nil {
		return Info{}, errors.New("an incremental backup needs a directory")
	}
	out := tar.NewWriter(w)
	info, err := create(ctx, conn, &files{to: &Whole{Put: func(name string, data []byte) error {
		err := out.WriteHeader(&tar.Header{Name: name, Size: int64(len(data)), Mode: 0o600, ModTime: time.Now(), Typeflag: tar.TypeReg})
		if err == nil {
			_, err = out.Write(data)
		}
		return err
	}}}, o)
	if err != nil {
		return info, err
	}
	return info, out.Close()
}

// archive reads the files of a tar archive in place.
type archive struct {
	name  string
	files map[string]*io.SectionReader
}

// Tar returns the files of an archive that CreateTar wrote. name is for messages.
func Tar(name string, data io.ReaderAt) (Source, error) {
	a := &archive{name, map[string]*io.SectionReader{}}
	all := io.NewSectionReader(data, 0, toEnd)
	for headers := tar.NewReader(all); ; {
		h, err := headers.Next()
		if errors.Is(err, io.EOF) {
			return a, nil
		}
		if err != nil {
			return nil, damage(name+" is not a complete, uncompressed tar archive", err)
		}
		at, _ := all.Seek(0, io.SeekCurrent) // it cannot fail
		a.files[path.Clean(h.Name)] = io.NewSectionReader(data, at, h.Size)
	}
}

func (a *archive) String() string          { return a.name }
func (a *archive) List() ([]string, error) { return slices.Sorted(maps.Keys(a.files)), nil }

func (a *archive) Read(name string, at, size int64) (io.ReadCloser, error) {
	if a.files[name] == nil {
		return nil, fmt.Errorf("%s in %s: %w", name, a.name, fs.ErrNotExist)
	}
	return io.NopCloser(io.NewSectionReader(a.files[name], at, size)), nil
}
