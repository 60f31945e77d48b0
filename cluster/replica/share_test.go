package replica

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// putBodies makes an op with one message for each body. With tail, the last body is its Tail.
func putBodies(queue, base uint64, tail bool, list ...[]byte) *block.Op {
	n := uint32(len(list))
	op := &block.Op{Queue: queue, Desc: block.Desc{Base: base, Count: n, Persistent: n}}
	for _, b := range list {
		op.Records = block.AppendRecord(op.Records, &block.Record{Flags: block.Persistent, Deadline: int64(queue), Body: b})
		op.Desc.Bodies += uint32(len(b))
	}
	if op.Desc.Size = uint32(len(op.Records)); tail {
		op.Records, op.Tail = cut(op.Records, len(op.Records)-len(list[n-1]))
	}
	return op
}

func sharedEntry(allowed bool, ops []*block.Op) []byte {
	var e encoder
	e.begin(header{term: 1})
	known := bodies{}
	for _, op := range ops {
		known.put(&e, op, func() bool { return allowed })
	}
	return e.buf
}

func TestSharedBodiesReadBack(t *testing.T) {
	r := testwait.Rand(t)
	pool := [][]byte{{1}, make([]byte, minShared), make([]byte, minShared), bytes.Repeat([]byte{7, 8, 9}, minShared)}
	pool[2][minShared/2] = 1 // the fingerprint does not see this
	for _, size := range testawkward.Around(minShared) {
		pool = append(pool, make([]byte, size))
	}
	for round := range 200 {
		var ops []*block.Op
		for i := range uint64(8) {
			list := make([][]byte, 1+r.IntN(3))
			for k := range list {
				list[k] = pool[r.IntN(len(pool))]
			}
			ops = append(ops, putBodies(1+r.Uint64N(4), 10*i, r.IntN(2) == 0, list...))
		}
		entry, s := sharedEntry(true, ops), newState()
		_, _, err := s.apply(1, 1, entry)
		must(t, err)
		must(t, s.check(0))
		for i, op := range ops {
			var got []byte
			for _, p := range s.queues[op.Queue].blocks.Get(op.Desc.Base).pieces {
				got = append(got, entry[p.pos:][:p.size]...)
			}
			if !bytes.Equal(got, slices.Concat(op.Records, op.Tail)) {
				t.Fatalf("round %d: block %d has other bytes", round, i)
			}
		}
	}
}

func TestCopiesOfABodyInAnEntry(t *testing.T) {
	const size = 32 << 10
	for _, c := range []struct {
		queues, want int
		allowed      bool
	}{{5, 1, true}, {6, 2, true}, {5, 5, false}} {
		var ops []*block.Op
		for q := range c.queues {
			ops = append(ops, putBodies(uint64(1+q), 0, q%2 == 0, make([]byte, size)))
		}
		entry := sharedEntry(c.allowed, ops)
		if got, counted := len(entry)/size, int(unsharedLen(entry))/size; got != c.want || counted != c.queues {
			t.Errorf("%+v: %d copies, which count as %d", c, got, counted)
		}
	}
}

// A shared body outlives the block that brought it, a compaction, a transfer and a power cut.
func TestSharedBodyOutlivesItsEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		content := bytes.Repeat([]byte("body"), minShared/4)
		first, second := putBodies(queueID+100, 0, true, content), putBodies(queueID, 10, false, content, content)
		w := stored(t, put(0, 1, 16))
		late := w.nodes[0]
		var leader *node
		testwait.Within(t, patience, "both blocks to be stored", func() bool {
			var r *LeaderLog
			leader, r = w.leader(nil)
			r.mu.Lock() // so that they share an entry
			r.ops = append(r.ops, first, second)
			r.mu.Unlock()
			return try(r, &block.Op{Kind: block.OpDelete, Queue: first.Queue, Remove: []block.Desc{first.Desc}})
		})
		w.holds(leader, second)
		w.outrun(late)
		w.start(late)
		for _, n := range w.nodes {
			w.holds(n, second)
			w.powerCut(n)
			w.start(n)
			w.leader(nil)
			w.holds(n, second)
		}
	})
}
