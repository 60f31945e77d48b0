package replica

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestDamageIsNotSpread has the leader's disk lose a block: another member leads, which has it.
func TestDamageIsNotSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6, 10<<10, nil)
		op := put(0, 3, 1000)
		w.do(op)
		for base := uint64(100); ; base += 10 { // until the block is in the store of the leader
			old := put(base, 10, 2000)
			w.do(old)
			w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{old.Desc}})
			if n, _ := w.leader(nil); n.group.member.find(queueID, op.Desc)[0].index == 0 {
				break
			}
		}
		bad, r := w.leader(nil)
		_ = bad.disk.Do(func() { clear(bad.store.now) })
		if _, err := r.Load(queueID, op.Desc); err == nil || errors.Is(err, block.ErrCorrupt) {
			t.Fatalf("%v, want an error after which the engine asks again", err)
		}
		testwait.Within(t, patience, "another member to lead", func() bool {
			n, r := w.leader(nil)
			if n == bad {
				_, _ = r.Load(queueID, op.Desc) // as the engine does
				return false
			}
			records, err := r.Load(queueID, op.Desc)
			return err == nil && bytes.Equal(records, op.Records)
		})
		if _, err := r.Load(queueID, block.Desc{Base: 77, Count: 1, Size: 1}); !errors.Is(err, block.ErrCorrupt) {
			t.Errorf("a block that does not exist: %v", err)
		}
	})
}

// TestDamageKeepsNobodyOut has a member need a block that the leader cannot read any more: another
// one leads, and gives it.
func TestDamageKeepsNobodyOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 8, 10<<10, nil)
		op := put(0, 3, 1000)
		w.do(op)
		late := w.nodes[0]
		w.outrun(late)
		var bad *node
		testwait.Within(t, patience, "the block to be in the leader's store", func() bool {
			bad, _ = w.leader(nil)
			return bad.group.member.find(queueID, op.Desc)[0].index == 0
		})
		_ = bad.disk.Do(func() { clear(bad.store.now) })
		w.start(late)
		testwait.Within(t, patience, "the member to have the block", func() bool {
			records, err := late.group.member.load(queueID, op.Desc)
			return err == nil && bytes.Equal(records, op.Records)
		})
	})
}
