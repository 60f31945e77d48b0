package node

import (
	"os"
	"syscall"
)

// descriptors returns the number of open file descriptors and their limit, 0 if unknown.
func descriptors() (used, limit int64) {
	const all = "/proc/self/fd"
	// Linux 6.2 and later tell the number as the size. Listing 10,000 takes milliseconds.
	if info, err := os.Stat(all); err == nil && info.Size() > 0 {
		used = info.Size()
	} else if d, err := os.Open(all); err == nil {
		if names, err := d.Readdirnames(-1); err == nil {
			used = int64(len(names)) - 1 // d itself
		}
		_ = d.Close()
	}
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) == nil {
		limit = int64(min(l.Cur, 1<<62))
	}
	return used, limit
}
