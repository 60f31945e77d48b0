package dedup

import (
	"errors"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// heldLog completes ops when it is told to.
type heldLog struct {
	block.Log
	ops []*block.Op
}

func (l *heldLog) Submit(op *block.Op) { l.ops = append(l.ops, op) }

func (l *heldLog) finish(err error) {
	ops := l.ops
	l.ops = nil
	for _, op := range ops {
		if op.Owner != nil {
			op.Owner.Done(op, err)
		}
	}
}

func none(uint64) bool { return false }

func TestSequencer(t *testing.T) {
	l := &heldLog{}
	g := NewSequencer(Options{}, l, 1<<63, nil, nil)
	take := func(c *Claim, n int, seq uint64, persistent bool) (holder *Claim, fresh bool) {
		return c.Take(key(n), 1, seq, persistent)
	}
	first, second := g.Claim(), g.Claim()
	for i := range 3 {
		if _, fresh := take(first, i, uint64(i), i > 0); !fresh {
			t.Fatalf("key %d is not new", i)
		}
	}
	kept := map[int]bool{}
	for i := range 3 {
		holder, fresh := take(second, i, 9, true)
		if fresh || holder != first {
			t.Fatalf("key %d is new, or not held by the first claim", i)
		}
		holder.Wait(key(i), func(is bool) { kept[i] = is })
	}
	var failed []uint64
	first.Settle(func(seq uint64) bool { return seq == 2 }, func(f []uint64) { failed = append(f, 100) })
	if len(l.ops) != 1 || len(l.ops[0].Records) != EntryLen || len(kept) > 0 || failed != nil {
		t.Fatalf("%d ops, %d outcomes, %v failed before key 1 is logged", len(l.ops), len(kept), failed)
	}
	l.finish(nil)
	if !slices.Equal(failed, []uint64{100}) || len(kept) != 3 || !kept[0] || !kept[1] || kept[2] {
		t.Fatalf("failed %v, kept %v", failed, kept)
	}
	first.Wait(key(2), func(is bool) { kept[2] = !is })
	if !kept[2] {
		t.Error("after the settlement key 2 counts as kept")
	}

	// What cannot be logged is refused and forgotten; what needs no log is kept.
	if _, fresh := take(second, 2, 5, true); !fresh {
		t.Fatal("a refused key is known")
	}
	take(second, 7, 6, false)
	second.Settle(none, func(f []uint64) { failed = f })
	l.finish(errors.New("disk on fire"))
	if !slices.Equal(failed, []uint64{5}) {
		t.Fatalf("failed %v, want 5", failed)
	}
	third := g.Claim()
	for n, want := range map[int]bool{0: false, 1: false, 2: true, 7: false} {
		if holder, fresh := take(third, n, 1, true); fresh != want || holder != nil {
			t.Errorf("key %d: new %t, want %t", n, fresh, want)
		}
	}

	// Nothing is logged any more once the exchange is gone.
	third.Settle(none, nil)
	late := g.Claim()
	take(late, 50, 1, true)
	g.End()
	if len(l.ops) != 1 || l.ops[0].Owner.Claim(l.ops[0]) {
		t.Errorf("%d ops at the end of the exchange, want one that is not written", len(l.ops))
	}
	l.ops = nil
	settled := false
	late.Settle(none, func([]uint64) { settled = true })
	if len(l.ops) != 0 || !settled {
		t.Errorf("%d ops after the end of the exchange, settled: %v", len(l.ops), settled)
	}
	if pieces := g.Keys(); len(pieces) != 1 || len(pieces[0]) != 5*EntryLen {
		t.Errorf("%d pieces of keys, want one with 5 keys", len(pieces))
	}
}
