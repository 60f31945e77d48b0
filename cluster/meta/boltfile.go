package meta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"

	"github.com/brokerd/brokerd/internal/diskread"
)

// bbolt trusts its pages: a damaged one makes it loop, or panic on a goroutine of its own. If the
// newer meta page is damaged, it silently opens the state before the last commit. So the file is
// read here first. Its layout, in the byte order of the machine:
//
//	page    id 8 | flags 2 | count 2 | overflow pages 4 | elements, or meta
//	meta    magic 4 | version 4 | page size 4 | flags 4 | bucket | free list 8 | pages 8 | txid 8 | FNV-1a 8
//	branch  offset 4 | key length 4 | child 8
//	leaf    is a bucket 4 | offset 4 | key length 4 | value length 4
//	bucket  root page 8 | sequence 8 | an inline page, if the root is 0
const (
	boltHeader  = 16 // length of a page's header, an element and a bucket
	boltMetaLen = 64
	boltBranch  = 1
	boltLeaf    = 2
	boltMeta    = 4
)

var native = binary.NativeEndian

// boltFile reads a bbolt file. The file must not be written concurrently.
type boltFile struct {
	file                  io.ReaderAt
	pageSize, pages, txid uint64
	root                  []byte          // the root bucket
	seen                  map[uint64]bool // ids of the pages read so far
}

// openBoltFile reads the meta pages, both of which must be intact. Each fits in one sector, so a
// power cut cannot tear it.
func openBoltFile(file io.ReaderAt, size int64) (*boltFile, error) {
	f := &boltFile{file: file, seen: map[uint64]bool{0: true, 1: true}}
	for id := range uint64(2) {
		page, err := f.read(id, boltHeader+boltMetaLen)
		if err != nil {
			return nil, err
		}
		m := page[boltHeader:]
		if native.Uint16(page[8:]) != boltMeta || !intactMeta(m) {
			return nil, fmt.Errorf("meta page %d has a wrong checksum", id)
		}
		if txid := native.Uint64(m[48:]); txid >= f.txid {
			f.pageSize, f.root, f.pages, f.txid = uint64(native.Uint32(m[8:])), m[16:32], native.Uint64(m[40:]), txid
		}
	}
	if want := f.pages * f.pageSize; uint64(size) < want {
		return nil, fmt.Errorf("%d bytes of %d are left", size, want)
	}
	return f, nil
}

func intactMeta(m []byte) bool {
	sum := fnv.New64a()
	sum.Write(m[:56])
	return sum.Sum64() == native.Uint64(m[56:])
}

// lastCommit returns the id of the commit on which bbolt builds the next one, 0 if there is none.
func lastCommit(file io.ReaderAt) (txid uint64, err error) {
	m, pageSize := make([]byte, boltMetaLen), int64(os.Getpagesize())
	for id := range int64(2) {
		_, err := file.ReadAt(m, id*pageSize+boltHeader)
		if diskread.Failed(err) {
			return 0, err
		}
		if err == nil && intactMeta(m) {
			pageSize, txid = int64(native.Uint32(m[8:])), max(txid, native.Uint64(m[48:]))
		}
	}
	return txid, nil
}

func (f *boltFile) read(id, length uint64) ([]byte, error) {
	page := make([]byte, length)
	if _, err := f.file.ReadAt(page, int64(id*f.pageSize)); err != nil {
		return nil, fmt.Errorf("page %d: %w", id, err)
	}
	if got := native.Uint64(page); got != id {
		return nil, fmt.Errorf("page %d says it is %d", id, got)
	}
	return page, nil
}

// page returns a page with its overflow. No page may be used twice.
func (f *boltFile) page(id uint64) ([]byte, error) {
	if id >= f.pages {
		return nil, errBadPage
	}
	page, err := f.read(id, boltHeader)
	if err != nil {
		return nil, err
	}
	n := 1 + uint64(native.Uint32(page[12:]))
	for i := id; i < id+n; i++ {
		if i >= f.pages || f.seen[i] {
			return nil, fmt.Errorf("page %d is out of place", i)
		}
		f.seen[i] = true
	}
	return f.read(id, n*f.pageSize)
}

var errBadPage = errors.New("a page is malformed")

// each calls visit for the records of a bucket, in order. nested says whether their values are
// buckets.
func (f *boltFile) each(bucket []byte, nested bool, visit func(key, value []byte) error) (err error) {
	if len(bucket) < boltHeader {
		return errBadPage
	}
	page := bucket[boltHeader:]
	if root := native.Uint64(bucket); root != 0 {
		if page, err = f.page(root); err != nil {
			return err
		}
	} else if len(page) < boltHeader || native.Uint64(page) != 0 { // bbolt would free the page of that id
		return errBadPage
	}
	var last []byte
	return f.walk(page, nil, func(flags uint32, key, value []byte) error {
		if flags > 1 || (flags == 1) != nested || bytes.Compare(last, key) >= 0 {
			return errBadPage
		}
		last = key
		return visit(key, value)
	})
}

// walk visits the leaves below a page. first is the key by which its parent knows it, nil for a
// root.
func (f *boltFile) walk(page, first []byte, visit func(flags uint32, key, value []byte) error) error {
	if len(page) < boltHeader {
		return errBadPage
	}
	kind, count := native.Uint16(page[8:]), int(native.Uint16(page[10:]))
	if kind != boltLeaf && (kind != boltBranch || count == 0) || len(page) < (1+count)*boltHeader {
		return errBadPage
	}
	for i := range count {
		e := page[(1+i)*boltHeader:]
		field := func(n int) uint64 { return uint64(native.Uint32(e[4*n:])) }
		at, keyLen, valueLen := field(1), field(2), field(3)
		if kind == boltBranch {
			at, keyLen, valueLen = field(0), field(1), 0
		}
		if at+keyLen+valueLen > uint64(len(e)) {
			return errBadPage
		}
		key := e[at:][:keyLen]
		if i == 0 && first != nil && !bytes.Equal(first, key) {
			return errBadPage
		}
		var child []byte
		var err error
		if kind == boltLeaf {
			err = visit(native.Uint32(e), key, e[at+keyLen:][:valueLen])
		} else if child, err = f.page(native.Uint64(e[8:])); err == nil {
			err = f.walk(child, key, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
