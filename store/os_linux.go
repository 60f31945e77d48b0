package store

import (
	"errors"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mapFile maps a file for reading. It leaves out most of a hole at the end, which is most of Badger's
// newest files. Any run of zeros may be a hole (lseek(2)), even the checksum that ends the last entry.
//
// Holes are anonymous memory, because tmpfs takes space for a hole that is read through a map. The
// maps are private, so that releasePages leaves them alone.
func mapFile(name string) (b []byte, unmap func(), err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return nil, func() {}, err
	}
	all, err := unix.Mmap(-1, 0, int(info.Size()), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, nil, &os.PathError{Op: "mapping", Path: name, Err: err}
	}
	unmap = func() { _ = unix.Munmap(all) }
	end, err := mapData(int(f.Fd()), all)
	if err != nil {
		unmap()
		return nil, nil, &os.PathError{Op: "mapping", Path: name, Err: err}
	}
	return all[:min(end+pageSize, info.Size())], unmap, nil
}

// mapData maps the parts of a file that are no holes to their places in b, and returns where the
// last one ends.
func mapData(fd int, b []byte) (end int64, err error) {
	for size := int64(len(b)); end < size; {
		from, to, err := nextData(fd, end, size)
		if err != nil || from >= size {
			return end, err
		}
		from = from / pageSize * pageSize
		end = min(roundUp(max(to, from+1), pageSize), size)
		const flags = unix.MAP_PRIVATE | unix.MAP_FIXED
		if _, err := unix.MmapPtr(fd, from, unsafe.Pointer(&b[from]), uintptr(end-from), unix.PROT_READ, flags); err != nil {
			return 0, err
		}
	}
	return end, nil
}

// nextData returns the first range from at on that is no hole. It begins at size if there is none.
func nextData(fd int, at, size int64) (from, to int64, err error) {
	from, err = unix.Seek(fd, at, unix.SEEK_DATA)
	if err == nil {
		to, err = unix.Seek(fd, from, unix.SEEK_HOLE)
	}
	switch err {
	case unix.ENXIO:
		return size, size, nil
	case unix.EINVAL, unix.EOPNOTSUPP: // the file system does not tell
		return at, size, nil
	}
	return from, to, err
}

// truncatesMapped says that a file can be truncated while it is mapped.
const truncatesMapped = true

// prefills says that writes and memory maps share one page cache, see activeLog.
const prefills = true

// dropReadAhead drops the unused pages of f from an offset on, and turns read-ahead off for f. A
// page that was read ahead triggers the next read-ahead when it is touched.
func dropReadAhead(f *os.File, from int64) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // both are hints
	_ = unix.Fadvise(int(f.Fd()), from, 0, unix.FADV_DONTNEED)
}

// writeDirect writes whole pages past the page cache, from aligned memory.
func writeDirect(name string, b []byte, at int64) error {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, at)
	return errors.Join(err, f.Close())
}

// takeError syncs a memory map for the error, which the kernel reports once to each open file.
func takeError(mapped []byte) { _ = unix.Msync(mapped, unix.MS_SYNC) }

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

// fileSystemOf returns the magic number of the file system of dir, or 0.
func fileSystemOf(dir string) uint32 {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return 0
	}
	return uint32(fs.Type)
}

// copiesOnWrite reports whether dir is on a file system that may need new space to change a page.
func copiesOnWrite(dir string) bool {
	const zfsMagic = 0x2fc12fc1
	kind := fileSystemOf(dir)
	return kind == unix.BTRFS_SUPER_MAGIC || kind == unix.BCACHEFS_SUPER_MAGIC || kind == zfsMagic
}

// overwriteInPlace has btrfs change the future files of the directories in their allocated places. It
// reports false for other file systems.
func overwriteInPlace(dirs ...string) (bool, error) {
	for _, dir := range dirs {
		if fileSystemOf(dir) != unix.BTRFS_SUPER_MAGIC {
			return false, nil
		}
		if err := setNoCOW(dir); err != nil {
			return false, err
		}
	}
	return true, nil
}

// fileInMemory returns a file of n zeros that no disk holds. Its name opens it again.
func fileInMemory(n int64) (*os.File, error) {
	fd, err := unix.MemfdCreate("table", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "/proc/self/fd/"+strconv.Itoa(fd))
	if err := f.Truncate(n); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// setNoCOW does what chattr +C does.
func setNoCOW(dir string) error {
	const noCOW = 0x00800000 // FS_NOCOW_FL, see ioctl_iflags(2)
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil && flags&noCOW == 0 {
		err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCOW))
	}
	if err != nil {
		return &os.PathError{Op: "setting the attributes of", Path: dir, Err: err}
	}
	return nil
}
