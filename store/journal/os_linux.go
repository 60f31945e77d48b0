package journal

import (
	"hash/crc64"
	"os"

	"golang.org/x/sys/unix"
)

// openDirect opens a file for writes that bypass the page cache. Some file systems refuse that.
func openDirect(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT, 0)
}

// evict drops the pages of f from the page cache.
func evict(f *os.File) {
	if raw, err := f.SyscallConn(); err == nil { // f may be closed at any time
		_ = raw.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }) // only advice
	}
}

// bootID identifies the running kernel, and with it the page cache.
func bootID() uint64 {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return 0
	}
	return crc64.Checksum(b, crc64.MakeTable(crc64.ECMA))
}

// allocate extends f to size with zeros that it does not write, and reports whether it could. It
// does so only on ext4: on XFS such files made quorum queues 24% slower.
func allocate(f *os.File, size int64) bool {
	var fs unix.Statfs_t
	fd := int(f.Fd())
	return unix.Fstatfs(fd, &fs) == nil && fs.Type == unix.EXT4_SUPER_MAGIC && unix.Fallocate(fd, 0, 0, size) == nil
}
