package testdir

import (
	"os"

	"golang.org/x/sys/unix"
)

// PreferMemory puts the temporary directories of this process in /dev/shm, unless that has little
// room or TMPDIR is set. A sync costs nothing there, and a busy disk cannot stall a Raft leader.
// TEST_MEMORY_DIR names another directory in memory, which is used even if TMPDIR is set.
// Call it from TestMain in packages whose tests are not about the disk.
func PreferMemory() {
	const room = 4 << 30
	dir := os.Getenv("TEST_MEMORY_DIR")
	if dir == "" && os.Getenv("TMPDIR") == "" {
		dir = "/dev/shm"
	}
	var fs unix.Statfs_t
	if dir == "" || unix.Access(dir, unix.W_OK) != nil ||
		unix.Statfs(dir, &fs) != nil || fs.Bavail*uint64(fs.Frsize) < room {
		return
	}
	if err := os.Setenv("TMPDIR", dir); err != nil {
		panic(err)
	}
}
