package store

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

func TestLiveBytesCountWhatIsStored(t *testing.T) {
	t.Parallel()
	opt := Options{Dir: t.TempDir(), Sync: SyncOS}
	s := openAt(t, opt)
	write := func(base uint64) *block.Op { return put(1, base, 1, 1, 1<<10) }
	remove := func(base uint64) *block.Op {
		return &block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{write(base).Desc}}
	}
	expect := func(after string, op *block.Op, blocks int64) {
		t.Helper()
		must(t, do(t, s, op))
		if got, want := s.Stats().Live, blocks*s.valueBytes(write(0).Desc); got != want {
			t.Errorf("%d live bytes after %s, want %d", got, after, want)
		}
	}
	expect("deleting a block that was never stored", remove(1), 0)
	expect("a put", write(1), 1)
	expect("the same put", write(1), 1)
	expect("another put", write(2), 2)
	expect("a deletion", remove(1), 1)
	closeStore(t, s)
	s = openAt(t, opt)
	defer closeStore(t, s)
	expect("a restart and the same deletion", remove(1), 1)
	expect("deleting a recovered block", remove(2), 0)
}
