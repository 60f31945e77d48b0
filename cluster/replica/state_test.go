package replica

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// entryOf makes an entry of ops.
func entryOf(h header, ops ...*block.Op) []byte {
	var e encoder
	e.begin(h)
	for _, o := range ops {
		e.encode(o, o.Records, o.Tail)
	}
	return e.buf
}

// TestStaleEntriesAreIgnored has entries of former leaders come late.
func TestStaleEntriesAreIgnored(t *testing.T) {
	s := newState()
	mark := func(n uint64) *block.Op { return &block.Op{Kind: block.OpMark, Queue: 1, Mark: n} }
	for i, c := range []struct {
		what string
		term uint64 // in which it is appended
		h    header
		ok   bool
	}{
		{"no leader yet", 1, header{term: 1, epoch: 7, number: 1}, false},
		{"first leader", 1, header{term: 1}, true},
		{"its first entry", 1, header{term: 1, epoch: 2, number: 1}, true},
		{"the same again", 1, header{term: 1, epoch: 2, number: 1}, false},
		{"one is missing before", 1, header{term: 1, epoch: 2, number: 3}, false},
		{"the next one", 1, header{term: 1, epoch: 2, number: 2}, true},
		{"appended in a later term", 2, header{term: 1, epoch: 2, number: 3}, false},
		{"next leader", 2, header{term: 2}, true},
		{"one of the first leader", 2, header{term: 2, epoch: 2, number: 3}, false},
		{"one of the next", 2, header{term: 2, epoch: 8, number: 1}, true},
		{"a leader that was late", 3, header{term: 2}, false},
	} {
		before := s.recovered(1).Mark
		index := uint64(i + 1)
		ok, _, err := s.apply(index, c.term, entryOf(c.h, mark(firstMark+index)))
		if after := s.recovered(1).Mark; ok != c.ok || err != nil || (after != before) != c.ok {
			t.Errorf("%s: counts: %v, %v, mark %d after %d; want %v", c.what, ok, err, after, before, c.ok)
		}
	}
}

// TestState does random things to queues and compares the result with a plain model, which has the
// content of the blocks.
func TestState(t *testing.T) {
	type stored struct {
		desc    block.Desc
		records []byte
		gone    []uint64
	}
	seeds := uint64(8)
	if testing.Short() {
		seeds = 4
	}
	for seed := range seeds {
		r := rand.New(rand.NewPCG(seed, testwait.Seed()))
		restart := testawkward.New(r).Restarts()
		s := newState()
		entries := map[uint64][]byte{}
		blocks := map[uint64]*stored{}
		var order []uint64
		next, index := uint64(0), uint64(1)
		apply := func(h header, ops ...*block.Op) {
			e := entryOf(h, ops...)
			entries[index] = e
			if ok, _, err := s.apply(index, 1, e); !ok || err != nil {
				t.Fatalf("seed %d, entry %d: %v, %v", seed, index, ok, err)
			}
			index++
		}
		apply(header{term: 1})
		number := uint64(0)
		for range 300 {
			var ops []*block.Op
			for range 1 + r.IntN(3) {
				switch n := r.IntN(10); {
				case n < 5 || len(order) < 3:
					op := put(next, uint64(1+r.IntN(5)), r.IntN(100))
					next += uint64(op.Desc.Count)
					ops = append(ops, op)
					blocks[op.Desc.Base] = &stored{desc: op.Desc, records: op.Records}
					order = append(order, op.Desc.Base)
				case n < 7:
					i := r.IntN(len(order))
					b := blocks[order[i]]
					ops = append(ops, &block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{b.desc, {Spill: true, Base: next}}})
					delete(blocks, order[i])
					order = slices.Delete(order, i, i+1)
				case n < 9:
					b := blocks[order[r.IntN(len(order))]]
					b.gone = []uint64{r.Uint64()}
					ops = append(ops, &block.Op{Kind: block.OpGone, Queue: queueID, Desc: b.desc, Gone: b.gone})
				default: // two neighbours become one, with what was between them
					i := r.IntN(len(order) - 1)
					a, b := blocks[order[i]], blocks[order[i+1]]
					first := a.desc.Base + uint64(a.desc.Count)
					records := slices.Clone(a.records)
					if first < b.desc.Base {
						records = append(records, message(first, b.desc.Base-first, 8).Block.Records...)
					}
					records = append(records, b.records...)
					d := block.Desc{Base: a.desc.Base, Count: uint32(b.desc.Base + uint64(b.desc.Count) - a.desc.Base), Size: uint32(len(records))}
					ops = append(ops, &block.Op{Kind: block.OpReplace, Queue: queueID, Desc: d, Records: records, Remove: []block.Desc{a.desc, b.desc}})
					delete(blocks, order[i+1])
					blocks[d.Base] = &stored{desc: d, records: records}
					order = slices.Delete(order, i+1, i+2)
				}
			}
			number++
			apply(header{term: 1, epoch: 1, number: number, time: int64(r.IntN(1000))}, ops...)
			if !restart() {
				continue
			}
			b := encodeState(s)
			again, err := decodeState(b)
			if err != nil || !bytes.Equal(encodeState(again), b) {
				t.Fatalf("seed %d: the state changes when it is written and read: %v", seed, err)
			}
			if s = again; r.IntN(2) == 0 {
				s = s.clone()
			}
			rec := s.recovered(queueID)
			if len(rec.Blocks) != len(order) {
				t.Fatalf("seed %d: %d blocks, want %d", seed, len(rec.Blocks), len(order))
			}
			for i, base := range order {
				want := blocks[base]
				var records []byte
				for _, p := range s.queues[queueID].blocks.Get(base).pieces {
					records = append(records, entries[p.index][p.pos:][:p.size]...)
				}
				if rec.Blocks[i] != want.desc || !bytes.Equal(records, want.records) || !slices.Equal(rec.Gone[base], want.gone) {
					t.Fatalf("seed %d: block %+v, gone %x, want %+v, gone %x", seed, rec.Blocks[i], rec.Gone[base], want.desc, want.gone)
				}
			}
		}
	}
}

// TestJoinOutOfOrder has entries that join a block with itself, or with the one before it. They
// make no sense, and change nothing.
func TestJoinOutOfOrder(t *testing.T) {
	for _, bases := range [][]uint64{{0, 0}, {2, 0}, {0, 2, 0}} {
		s := newState()
		_, _, err := s.apply(1, 1, entryOf(header{term: 1}, put(0, 2, 10), put(2, 2, 10)))
		must(t, err)
		var e encoder
		e.begin(header{term: 1, epoch: 1, number: 1})
		e.op(opJoin, queueID)
		e.desc(block.Desc{Count: 4})
		e.number(uint64(len(bases)))
		for _, base := range bases {
			e.number(base)
			e.number(2)
			e.data()
		}
		ok, _, err := s.apply(2, 1, e.buf)
		if n := len(s.recovered(queueID).Blocks); ok || !errors.Is(err, errEntry) || n != 2 {
			t.Errorf("%v: counts: %v, %v, and there are %d blocks; want it refused, and 2", bases, ok, err, n)
		}
	}
}

// FuzzEntry applies bytes that may be anything.
func FuzzEntry(f *testing.F) {
	a, b := put(0, 2, 10), put(3, 1, 10)
	joined := put(0, 4, 10)
	joined.Kind, joined.Remove = block.OpReplace, []block.Desc{a.Desc, b.Desc}
	joined.With = []*block.Op{{Kind: block.OpGone, Queue: queueID, Desc: joined.Desc, Gone: []uint64{4}}}
	f.Add(entryOf(header{term: 1}))
	f.Add(entryOf(header{term: 1}, a, b, joined, &block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{a.Desc}}))
	state := &block.Op{Kind: block.OpState, Queue: 1, Desc: block.Desc{Base: 1, Size: 2}, Records: []byte("ab"), Remove: []block.Desc{{Base: 2}}}
	f.Add(entryOf(header{term: 1}, state,
		&block.Op{Kind: block.OpMark, Queue: 1, Mark: 9}, &block.Op{Kind: opDropQueue, Queue: 1}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := newState()
		must(t, func() error { _, _, err := s.apply(1, 1, entryOf(header{term: 1}, put(0, 2, 10))); return err }())
		ok, _, err := s.apply(2, 1, b)
		if ok && err != nil {
			t.Errorf("an entry counts and has an error: %v", err)
		}
		if again, err := decodeState(encodeState(s)); err != nil || !bytes.Equal(encodeState(again), encodeState(s)) {
			t.Errorf("the state cannot be read again: %v", err)
		}
	})
}
