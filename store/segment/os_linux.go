package segment

import "golang.org/x/sys/unix"

func (f osFile) WriteBack(at, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), at, n, unix.SYNC_FILE_RANGE_WRITE) // Sync reports a failed write
}

func (f osFile) Evict(at, n int64) {
	_ = unix.Fadvise(int(f.Fd()), at, n, unix.FADV_DONTNEED) // only advice
}

func (f osFile) Discard(at, n int64) {
	// If the file system cannot do this, the space is freed with the file.
	_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, n)
}
