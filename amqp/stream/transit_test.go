package stream

import (
	"sync/atomic"
	"testing"
)

func TestTransitCountsMessagesOfRecords(t *testing.T) {
	// Five plain records, a packed one of ten messages, and two after a gap that a filter has left.
	tr := Transit{runs: []transitRun{{0, 5, 5}, {5, 15, 1}, {40, 42, 2}}, delivered: new(atomic.Uint64)}
	for _, c := range [][3]uint64{{0, 0, 0}, {2, 2, 2}, {4, 40, 15}, {1, 41, 16}, {9, 50, 17}} {
		if tr.Passed(int(c[0])); tr.next(50) != c[1] || tr.delivered.Load() != c[2] {
			t.Errorf("%v: next is %d, delivered %d", c, tr.next(50), tr.delivered.Load())
		}
	}
}
