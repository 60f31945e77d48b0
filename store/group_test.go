package store

import (
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// during is an owner that runs a function on the committer's goroutine, and withdraws its op.
type during func()

func (f during) Claim(*block.Op) bool { f(); return false }
func (during) Done(*block.Op, error)  {}

// commitTogether commits ops as one group, because the committer is busy while they arrive.
func commitTogether(t *testing.T, s *Store, ops ...*block.Op) {
	t.Helper()
	owner := &await{done: make(chan error, len(ops))}
	s.Submit(&block.Op{Kind: block.OpBarrier, Owner: during(func() {
		for _, op := range ops {
			op.Owner = owner
			s.Submit(op)
		}
	})})
	for range ops {
		must(t, <-owner.done)
	}
}

// A confirmed block survives, wherever it stands in a group of ops that need no sync.
func TestPowerCutAfterMixedGroup(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	var want []uint64
	for _, size := range []int{16, 1024} { // in the log of keys, and in that of values
		for place := range 3 {
			base := uint64(len(want))
			spilled := put(2, base, 1, 0, 1024)
			spilled.Desc.Spill = true
			group := []*block.Op{spilled, {Kind: block.OpGone, Queue: 3, Gone: []uint64{1}, Lazy: true}}
			commitTogether(t, s, slices.Insert(group, place, put(1, base, 1, 1, size))...)
			want = append(want, base)
			if got, _ := blocksAfterCut(t, p.cut(t, s.opt.Dir)); !slices.Equal(got, want) {
				t.Fatalf("%d bytes at place %d of the group: blocks %v, want %v", size, place, got, want)
			}
		}
	}
}
