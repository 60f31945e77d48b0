package stream

import (
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

const scanned = 400 // messages of 100 bytes, in one block

// scans returns the ways to read a block, by name.
func scans() map[string]func() {
	s, message := New(Options{Name: "s", Log: &memoryLog{}}), strings.Repeat("x", 100)+"/red"
	scan := func(r block.Record, records int, packed bool, values ...string) func() {
		e := &extent{blocks: []block.StreamBlock{{Count: scanned, Records: slices.Repeat(block.AppendRecord(nil, &r), records)}}}
		c, _ := s.newCursor(0, queue.Filter{Values: values}, packed, func(p queue.Piece) int { return p.Count })
		return func() { c.next = 0; c.scan(e) }
	}
	all := packed("", 0, slices.Repeat([]string{message}, scanned)...)
	return map[string]func(){"ordinary": scan(plain(message), scanned, false), "filtered": scan(plain(message), scanned, false, "red"),
		"packed": scan(all, 1, true), "expanded": scan(all, 1, false)}
}

func BenchmarkScan(b *testing.B) {
	for name, scan := range scans() {
		b.Run(name, func(b *testing.B) {
			for b.ReportAllocs(); b.Loop(); {
				scan()
			}
		})
	}
}

// AllocsPerRun does not allow a parallel test.
func TestScanDoesNotAllocateForEachMessage(t *testing.T) {
	for name, scan := range scans() {
		if n := testing.AllocsPerRun(10, scan); n > 8 {
			t.Errorf("%s: %v allocations for %d messages, want a few at most", name, n, scanned)
		}
	}
}
