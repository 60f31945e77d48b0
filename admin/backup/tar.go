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
	"strings"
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

// Tar returns the files of an archive that CreateTar wrote, or that holds the folder of a backup or
// of a series. name is for messages.
func Tar(name string, data io.ReaderAt) (Source, error) {
	a := &archive{name, map[string]*io.SectionReader{}}
	all := io.NewSectionReader(data, 0, toEnd)
	for headers := tar.NewReader(all); ; {
		h, err := headers.Next()
		if errors.Is(err, io.EOF) {
			return a, a.descend()
		}
		if err != nil {
			return nil, damage(name+" is not a complete tar archive, plain or gzipped", err)
		}
		at, _ := all.Seek(0, io.SeekCurrent) // it cannot fail
		switch h.Typeflag {
		case tar.TypeReg:
			a.files[path.Clean(h.Name)] = io.NewSectionReader(data, at, h.Size)
		case tar.TypeLink: // the backups of a series share files
			a.files[path.Clean(h.Name)] = a.files[path.Clean(h.Linkname)]
		}
	}
}

// descend narrows a to the folder with its backup, or with the newest of its series.
func (a *archive) descend() error {
	var found string
	for _, name := range slices.Sorted(maps.Keys(a.files)) {
		dir := path.Dir(name)
		if path.Base(name) != sumsFile {
			continue
		}
		if found != "" && !(path.Dir(dir) == path.Dir(found) && seriesName.MatchString(path.Base(dir)) && seriesName.MatchString(path.Base(found))) {
			return fmt.Errorf("%s holds several backups, such as %s and %s: unpack it, and name one", a.name, found, dir)
		}
		found = max(found, dir)
	}
	if found == "" || found == "." {
		return nil
	}
	inner := map[string]*io.SectionReader{}
	for name, content := range a.files {
		if rest, ok := strings.CutPrefix(name, found+"/"); ok {
			inner[rest] = content
		}
	}
	a.files = inner
	return nil
}

func (a *archive) String() string          { return a.name }
func (a *archive) List() ([]string, error) { return slices.Sorted(maps.Keys(a.files)), nil }

func (a *archive) Read(name string, at, size int64) (io.ReadCloser, error) {
	if a.files[name] == nil {
		return nil, fmt.Errorf("%s in %s: %w", name, a.name, fs.ErrNotExist)
	}
	return io.NopCloser(io.NewSectionReader(a.files[name], at, size)), nil
}
