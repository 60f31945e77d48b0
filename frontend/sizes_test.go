package frontend

import (
	"fmt"
	"testing"
)

// TestSizes counts runs of messages by size, as publishers do.
func TestSizes(t *testing.T) {
	var run sizeRun
	var all Sizes
	for _, size := range []uint64{0, 0, 100, 101, 1000, 1001, 50, 200_000_000, 200_000_001} {
		run.add(size)
	}
	run.report(&all)
	run.report(&all) // nothing new
	run.add(7)
	run.report(&all)
	count, sum, below := all.Buckets()
	if got := fmt.Sprint(count, sum, below[100], below[1000], below[10_000], below[100_000_000]); got != "10 400002260 5 7 8 8" {
		t.Errorf("got %s", got)
	}
}
