package replica

import (
	"errors"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// failsOnce is a store that fails one op, and accepts all others.
type failsOnce struct {
	block.Log
	before int // ops until the failure
}

func (s *failsOnce) Submit(op *block.Op) {
	var err error
	if s.before == 0 {
		err = syscall.ENOSPC
	}
	s.before--
	op.Owner.Done(op, err)
}

// Compaction deletes the log's copy of what the store has taken. So a copy fails if any of its writes
// does, even if the sync after it succeeds.
func TestCopyFailsWithAnyOfItsWrites(t *testing.T) {
	const puts = 3
	for failing := range puts + 1 {
		w := newStoreWriter(&failsOnce{before: failing})
		for base := range uint64(puts) {
			w.put(1, block.Desc{Base: base, Count: 1}, []byte("record"))
		}
		if err := w.sync(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("op %d has failed, and the copy ends with %v", failing, err)
		}
		if err := w.undo(); err != nil {
			t.Errorf("taking back the copy after op %d has failed: %v", failing, err)
		}
	}
}
