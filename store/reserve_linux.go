package store

import (
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Badger creates a file exclusively, maps it and writes to it, with no callback in between. The one
// place at which the store can allocate the file is the variable through which unix.Mmap makes its
// system call. unixMapper mirrors the start of that variable's type. TestDiskFillsAtAnyMoment fails
// if an upgrade of x/sys or Badger changes either.
//
//go:linkname unixMapper golang.org/x/sys/unix.mapper
var unixMapper *struct {
	_    sync.Mutex
	_    map[*byte][]byte
	mmap func(addr, length uintptr, prot, flags, fd int, offset int64) (uintptr, error)
}

func init() {
	mmap := unixMapper.mmap
	unixMapper.mmap = func(addr, length uintptr, prot, flags, fd int, offset int64) (uintptr, error) {
		s, name := storeOf(fd, prot)
		if s == nil {
			return mmap(addr, length, prot, flags, fd, offset)
		}
		s.beforeMap(name, int64(length))
		addr, err := mmap(addr, length, prot, flags, fd, offset)
		if err == nil {
			s.afterMap(&mapping{name, unsafe.Slice(*(**byte)(unsafe.Pointer(&addr)), length)})
		}
		return addr, err
	}
}

// storeOf returns the store and the path of a file that is mapped for writing, or nil for any other
// mapping.
func storeOf(fd, prot int) (*Store, string) {
	if fd < 0 || prot&unix.PROT_WRITE == 0 {
		return nil, ""
	}
	name, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
	if s, ok := mappers.Load(filepath.Dir(name)); ok && err == nil {
		return s.(*Store), name
	}
	return nil, ""
}

// allocate reserves disk space for a range of f, which may lie behind its end. It does nothing on a
// file system that cannot.
func allocate(f *os.File, from, to int64) error {
	for {
		switch err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, from, to-from); err {
		case unix.EINTR:
		case nil, unix.EOPNOTSUPP, unix.ENOSYS:
			return nil
		default:
			return &os.PathError{Op: "allocating", Path: f.Name(), Err: err}
		}
	}
}
