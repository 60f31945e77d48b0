package queue

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A stored state reads back as it was written. One that is cut inside an element is refused.
func TestSenderStatesReadBack(t *testing.T) {
	g := progress{run: 3, taken: 900, refused: []Range{{2, 2}, {200, 500}, {502, 503}}}
	whole := map[int]*progress{} // by length
	for n := range len(g.refused) + 1 {
		part := &progress{run: g.run, taken: g.taken, refused: g.refused[:n]}
		whole[len(part.encode())] = part
	}
	for n := range len(g.encode()) + 1 {
		expectSame(t, fmt.Sprint(n, " bytes of progress"), decodeProgress(g.encode()[:n]), whole[n])
	}

	q := newQueue(newScriptLog(), nil)
	defer q.Stop()
	publish(q, 0, 20, 8, true)
	s := &sender{run: 3, through: 9, sent: map[uint64][]letterRange{4: {{Range{2, 4}, deadletter.Expired, 4}}},
		waiting: []letterRange{{Range{10, 15}, deadletter.Rejected, 7}, {Range{17, 17}, deadletter.Rejected, 13}}}
	want := []letterRange{s.sent[4][0], {Range{10, 12}, deadletter.Rejected, 7}}
	var b []byte
	q.call(func() { b = s.encode(&q.backlog) })
	const head, element = 9, 4 // bytes
	expectSame(t, "length", len(b), head+2*element)
	for n := range len(b) + 1 {
		run, through, list, ok := decodeInFlight(b[:n])
		expectSame(t, fmt.Sprint(n, " bytes are valid"), ok, n >= head && (n-head)%element == 0)
		if ok {
			expectSame(t, "in flight", []any{run, through, list}, []any{3, 9, want[:(n-head)/element]})
		}
	}
}

// Each step has a new leader, which knows only the stored state.
func TestStreamTakesEachNumberOnce(t *testing.T) {
	var states []block.State
	for _, step := range []struct{ first, count, repeated int }{{1, 3, 0}, {1, 2, 2}, {2, 4, 2}, {5, 2, 1}, {7, 1, 0}} {
		var st Senders
		expectSame(t, "recovery", st.Recover(states, 1), nil)
		from := &Origin{Publisher: true, Queue: 1, Run: 1, First: uint64(step.first), Open: uint64(step.first)}
		repeated, op := st.Take(from, step.count, nil, 2)
		expectSame(t, fmt.Sprint("repeated in ", step), repeated, step.repeated)
		states = []block.State{{Desc: op.Desc, Value: op.Records}}
	}
}

func TestDeletionIsAnnouncedOnlyOnceSealed(t *testing.T) {
	for failure, want := range map[error]string{nil: "[<nil> true 1]", errDisk: fmt.Sprint([]any{ErrUnavailable, false, 0})} {
		log, announced := newScriptLog(), false
		log.fail = func(*block.Op) error { return failure }
		result := SealForDeletion(log, 1, func() { announced = true })
		log.claim(1)
		log.finish()
		expectSame(t, "result, announced, states", []any{<-result, announced, len(log.states)}, want)
	}
}

// Offsets come from other nodes and from stored keys, so they may name no subqueue.
func TestForeignOffsetsAreNotHeld(t *testing.T) {
	q := newQueue(newScriptLog(), nil)
	defer q.Stop()
	publish(q, 0, 2, 8, true)
	for offset, want := range map[uint64]bool{0: true, 1: true, 2: false, 1 << subqueueShift: false} {
		var got []bool
		q.call(func() { got = []bool{q.backlog.has(offset), q.backlog.holds(int64(offset))} })
		expectSame(t, fmt.Sprint("offset ", offset), got, []bool{want, want})
	}
}

func TestLeastRecentSenderIsForgotten(t *testing.T) {
	var replicated Senders
	classic := origins{q: new(Queue)}
	use := func(id uint64) *block.Op {
		from := &Origin{Queue: id, Run: 1}
		classic.of(from)
		s, evict := replicated.of(from, 1)
		s.in(0)
		return evict
	}
	for id := range uint64(maxOrigins) {
		use(1 + id)
	}
	use(1)
	expectSame(t, "deleted states", use(maxOrigins+1).Remove, []block.Desc{{Base: senderID{from: 2}.state(0)}})
	expectSame(t, "senders of a classic queue, and the second", []any{len(classic.known), classic.known[2]}, []any{maxOrigins, nil})
}

// A converted queue reuses no offset, however old it is and whichever priority has the highest.
func TestConversionReservesUsedOffsets(t *testing.T) {
	const highest = 255
	for _, used := range []uint64{1, 3 * transientReach} {
		a, log, end := elsewhere(true)
		a.StoreTransient(true)
		next := highest<<subqueueShift | used
		err := a.Finish(&MovedQueue{Subqueues: []MovedSubqueue{{Number: highest, Next: next, Fresh: next}}})
		end()
		if err != nil || log.mark+transientReach < used || log.mark > max(used, implicitMark) {
			t.Errorf("after %d messages the mark is %d: %v", used, log.mark, err)
		}
	}
}
