package durable

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSpaceIsCountedInFragments(t *testing.T) {
	for name, st := range map[string]unix.Statfs_t{
		"ext4":             {Bsize: 4096, Frsize: 4096},
		"virtiofs":         {Bsize: 1 << 20, Frsize: 4096},
		"no fragment size": {Bsize: 4096},
	} {
		st.Bavail, st.Blocks = 256, 512
		if free, size := bytesOf(&st); free != 1<<20 || size != 2<<20 {
			t.Errorf("%s: %d of %d bytes are free, want 1 of 2 MiB", name, free, size)
		}
	}
}
