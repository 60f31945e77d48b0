package meta

import "testing"

func TestHashesFitTheMemoryLimit(t *testing.T) {
	for _, c := range []struct{ processors, mib, want int }{{64, 512, 6}, {64, 8192, 32}, {64, 64, 1}, {1, 8192, 1}} {
		if got := hashSlots(c.processors, int64(c.mib)<<20); got != c.want {
			t.Errorf("%d processors and %d MiB: %d hashes at a time, want %d", c.processors, c.mib, got, c.want)
		}
	}
}
