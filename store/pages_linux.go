package store

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// releasePages drops the page table entries of this process's shared mappings of the files in dir
// that pick accepts. The pages stay in the page cache, dirty or not, and the next access maps them
// again.
//
// The caller must ensure that no accepted mapping is removed meanwhile. Its address range could be
// reused for private memory, whose contents would be lost.
func releasePages(dir string, pick func(path string) bool) error {
	// The kernel lists absolute paths without symbolic links. pick gets them as the caller spells
	// dir.
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	listed, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", d.Fd()))
	if err != nil {
		return err
	}
	f, err := os.Open("/proc/self/maps")
	if err != nil {
		return err
	}
	defer f.Close()
	sc := bufio.NewScanner(f)
	for sc.Scan() {
		// address perms offset dev inode path
		line := sc.Text()
		i := strings.IndexByte(line, '/')
		if i < 0 || filepath.Dir(line[i:]) != listed || !pick(filepath.Join(dir, filepath.Base(line[i:]))) {
			continue
		}
		var lo, hi uintptr
		var perms string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &lo, &hi, &perms); err != nil {
			continue
		}
		if len(perms) < 4 || perms[3] != 's' {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, lo, hi-lo, unix.MADV_DONTNEED); errno != 0 {
			return fmt.Errorf("store: releasing pages of %s: %w", line[i:], errno)
		}
	}
	return sc.Err()
}
