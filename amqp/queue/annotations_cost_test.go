package queue

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// TestRefusedAnnotationsCostOneMerge is not parallel, because it counts allocations.
func TestRefusedAnnotationsCostOneMerge(t *testing.T) {
	const messages = 2000
	log := newEpochLog()
	q := New(Options{ID: 1, Durable: true, Log: log})
	defer q.Drop()
	publishStored(q, span(1, messages)...)
	log.flush(q)
	b, start := wire10.Begin(nil)
	b = wire10.EndMap(wire10.AppendBinary(wire10.AppendSymbol(b, "x-large"), make([]byte, MaxAnnotations)), start)
	allocations := testing.AllocsPerRun(3, func() {
		if a, err := q.Query(nil, Query{Kind: QueryAnnotate, Range: Range{0, messages}, Annotations: b}); err != nil || !a.Full {
			t.Errorf("got %+v and %v, want a refusal", a, err)
		}
	})
	if allocations >= messages {
		t.Errorf("%v allocations for %d messages", allocations, messages)
	}
}
