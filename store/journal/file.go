package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// file is one journal file. Only the writer changes its fields.
type file struct {
	f    File
	name string
	id   int // the number in name
	size int64
	// number is the write number of the file's checkpoint, or 0 for a free file. It increases from
	// file to file.
	number uint64
	// ordinal is the value of Journal.begun when the file came into use.
	ordinal int64
	// damaged says that the file is removed as soon as no log needs it.
	damaged bool
}

const (
	// idLen and fileHead are the lengths of the journal's id and of the header of a file: uint64
	// magic, the id, zeros. Records follow.
	idLen    = 16
	fileHead = 512
	magic    = 0x314c4e524a524b42 // "BKRJRNL1"
)

func fileName(n int) string { return fmt.Sprintf("%08d.journal", n) }

// fileIDs returns the numbers in the names of the journal's files. It ignores other files.
func fileIDs(d Disk) (ids []int, err error) {
	names, err := d.List()
	for _, name := range names {
		n := 0
		if _, err := fmt.Sscanf(name, "%d.journal", &n); err == nil && fileName(n) == name {
			ids = append(ids, n)
		}
	}
	return ids, err
}

func openFile(d Disk, id int) (*file, error) {
	f, err := d.Open(fileName(id))
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{f: f, name: fileName(id), id: id, size: size}, nil
}

func header(id [idLen]byte) []byte {
	b := make([]byte, fileHead)
	binary.LittleEndian.PutUint64(b, magic)
	copy(b[8:], id[:])
	return b
}

// journalID returns the id in the header of f.
func (f *file) journalID() (id [idLen]byte, err error) {
	b := make([]byte, fileHead)
	if _, err := f.f.ReadAt(b, 0); err != nil && err != io.EOF {
		return id, readError(f.name, err)
	}
	if !bytes.Equal(b, header([idLen]byte(b[8:]))) {
		return id, fmt.Errorf("%w: the header of %s", ErrDamaged, f.name)
	}
	return [idLen]byte(b[8:]), nil
}

// check verifies the header of f, and that it has at least size bytes.
func (f *file) check(id [idLen]byte, size int64) error {
	got, err := f.journalID()
	if err != nil {
		return err
	}
	if got != id {
		return fmt.Errorf("%w: %s is not a file of this journal", ErrDamaged, f.name)
	}
	n, err := f.f.Size()
	if err == nil && n < size {
		return fmt.Errorf("%w: %s is truncated to %d bytes", ErrDamaged, f.name, n)
	}
	return err
}
