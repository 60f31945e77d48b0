package definitions

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// TooLargeError says that the files of a directory exceed a number of bytes.
type TooLargeError struct{ Most int64 }

func (e *TooLargeError) Error() string { return fmt.Sprintf("more than %d bytes", e.Most) }

// ReadDirectory returns the files below dir that end in .json, .yaml or .yml, sorted by path. It
// follows symbolic links, and skips hidden names and those that end in .schema.json. A prune
// deletes what a missing file defines, so anything that cannot be read is an error.
func ReadDirectory(dir string, most int64) ([]File, error) {
	w := &walk{}
	// Kubernetes replaces the files of a volume together, by changing this link.
	from, err := filepath.EvalSymlinks(filepath.Join(dir, "..data"))
	if err != nil {
		from = dir
	}
	if err := w.directory(from, dir); err != nil {
		return nil, err
	}
	if w.size > most {
		return nil, &TooLargeError{most}
	}
	for i, path := range w.paths {
		if w.files[i].Data, err = os.ReadFile(path); err != nil {
			return nil, err
		}
	}
	return w.files, nil
}

// walk finds files without reading them.
type walk struct {
	files []File
	paths []string // where each of files is
	size  int64
	seen  []fs.FileInfo // directories, to which links may lead again
}

// directory visits the directory at path, which messages call name.
func (w *walk) directory(path, name string) error {
	self, err := os.Stat(path)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(w.seen, func(other fs.FileInfo) bool { return os.SameFile(self, other) }) {
		return nil
	}
	w.seen = append(w.seen, self)
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") || strings.HasSuffix(e.Name(), ".schema.json") {
			continue
		}
		entryPath, entryName := filepath.Join(path, e.Name()), filepath.Join(name, e.Name())
		info, err := os.Stat(entryPath)
		switch {
		case err != nil:
			return err
		case info.IsDir():
			if err := w.directory(entryPath, entryName); err != nil {
				return err
			}
		case hasEnding(e.Name(), ".json") || hasEnding(e.Name(), yamlEndings...):
			w.files = append(w.files, File{Name: entryName})
			w.paths = append(w.paths, entryPath)
			w.size += info.Size()
		}
	}
	return nil
}
