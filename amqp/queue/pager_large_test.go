package queue

import (
	"runtime"
	"testing"
	"weak"

	"github.com/brokerd/brokerd/amqp/block"
)

// The bodies of paged-out messages are garbage, not merely left out of the queue's count.
func TestPagedOutBodiesAreFreed(t *testing.T) {
	const size = 1 << 20
	for _, persistent := range []bool{true, false} {
		log := newScriptLog()
		q := New(Options{ID: 1, Durable: true, Log: log, Memory: NewMemory(size, size)})
		var bodies []weak.Pointer[byte]
		for id := range uint64(8) {
			p, r := &Publication{Buffer: block.NewBuffer(size)}, rec(id, size, persistent)
			p.Buffer.Hold() // keeps it off the free list
			r.Body = append(p.Buffer.Bytes(), r.Body...)
			bodies = append(bodies, weak.Make(&r.Body[0]))
			p.Block.Append(r)
			q.Publish(p)
			log.flush(q)
		}
		runtime.GC()
		var held int64
		for _, body := range bodies {
			if body.Value() != nil {
				held += size
			}
		}
		if counted := status(t, q).Resident; held > counted || counted > 2*size {
			t.Errorf("persistent %v: %d bytes are in memory, and the queue counts %d", persistent, held, counted)
		}
		q.Drop()
	}
}

func TestVeryLargeBodiesAreNotCached(t *testing.T) {
	const size = 2 << 20
	for budget, want := range map[int64]bool{4 * size: false, 16 * size: true} {
		log, p := newScriptLog(), new(Publication)
		q := New(Options{ID: 1, Durable: true, Log: log, Memory: NewMemory(budget, 0)})
		p.Block.Append(rec(1, size, true))
		q.Publish(p)
		log.flush(q)
		if cached := status(t, q).Resident >= size; cached != want {
			t.Errorf("with a budget of %d bytes, the body is cached: %v", budget, cached)
		}
		q.Drop()
	}
}
