package diskread

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"unsafe"

	"github.com/brokerd/brokerd/internal/durable"
)

// KeptSuffix ends the name under which WriteOff keeps the original of a file.
const KeptSuffix = ".unreadable"

const (
	pieceLen = 1 << 20
	// pageLen is the unit in which bytes are given up.
	pageLen = 4 << 10
	// attempts is how often a page is read before it counts as lost.
	attempts = 3
)

// Survey reads a whole file, and returns how many of its bytes the disk does not deliver.
func Survey(name string) (lost int64, err error) {
	return readAround(name, func([]byte, int64) error { return nil })
}

// WriteOff replaces a file with a copy that has zeros for what cannot be read, and returns the number
// of those bytes. The owner of the file then finds damage. The original stays under the name kept,
// which also keeps the file system from using its sectors again. Nothing may have the file open.
func WriteOff(name string) (lost int64, kept string, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return 0, "", err
	}
	out, err := os.OpenFile(name+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return 0, "", err
	}
	defer os.Remove(out.Name())
	lost, err = readAround(name, func(b []byte, at int64) error {
		_, err := out.WriteAt(bytes.TrimRight(b, "\x00"), at)
		return err
	})
	err = errors.Join(err, out.Truncate(info.Size()), durable.CopyOwner(out, info), out.Sync(), out.Close())
	if err != nil || lost == 0 {
		return 0, "", err
	}
	if kept, err = durable.Keep(name, KeptSuffix); err != nil {
		return 0, "", err
	}
	if err := os.Rename(out.Name(), name); err != nil {
		return 0, "", err
	}
	return lost, kept, durable.SyncDir(filepath.Dir(name))
}

// readAround passes all that is readable of a file to use, and returns the length of the rest.
func readAround(name string, use func(b []byte, at int64) error) (lost int64, err error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	piece := make([]byte, min(pieceLen, info.Size()))
	for at := int64(0); at < info.Size(); at += pieceLen {
		piece = piece[:min(pieceLen, info.Size()-at)]
		n, err := readPiece(Reader{f}, piece, at)
		if err != nil {
			return 0, err
		}
		if err := use(piece, at); err != nil {
			return 0, err
		}
		lost += n
	}
	return lost, nil
}

// readPiece fills b, page by page if it must, and clears the pages that are lost.
func readPiece(r Reader, b []byte, at int64) (lost int64, err error) {
	if _, err := r.ReadAt(b, at); !OfDisk(err) {
		return 0, err
	}
	for page := range slices.Chunk(b, pageLen) {
		if err := readPage(r, page, at); OfDisk(err) {
			clear(page)
			lost += int64(len(page))
		} else if err != nil {
			return 0, err
		}
		at += pageLen
	}
	return lost, nil
}

// readPage also tries past the page cache, in which one bad sector can fail megabytes around it.
func readPage(r Reader, page []byte, at int64) (err error) {
	for range attempts {
		if readUncached(r.File.Name(), page, at) {
			return nil
		}
		if _, err = r.ReadAt(page, at); err == nil {
			return nil
		}
	}
	return err
}

func readUncached(name string, page []byte, at int64) bool {
	f, err := os.OpenFile(name, os.O_RDONLY|uncached, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	b := make([]byte, 2*pageLen)
	aligned := b[-uintptr(unsafe.Pointer(&b[0]))%pageLen:][:pageLen]
	n, _ := Reader{f}.ReadAt(aligned, at) // the last page is short
	return copy(page, aligned[:n]) == len(page)
}
