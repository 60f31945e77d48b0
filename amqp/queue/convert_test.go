package queue

import (
	"fmt"
	"slices"
	"testing"
)

func threePriorities(o *Options) { o.MaxPriority = 2 }

// convertQueue moves a queue with three priorities to an engine of the given type.
func convertQueue(t *testing.T, q *Queue, replicated bool) (*Queue, *epochLog) {
	t.Helper()
	log := newEpochLog()
	a := NewIncomingQueue(log, 1, true, nil)
	if replicated {
		a.StoreTransient(true)
	}
	d := q.StartHandoff()
	if err := d.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	end := keepCommitting(log)
	err := finish(d, a)
	if end(); err != nil {
		t.Fatal(err)
	}
	d.Complete()
	if replicated {
		q = leading(log, threePriorities)
	} else {
		q = New(Options{ID: 1, Durable: true, MaxPriority: 2, Log: log, Incoming: a})
	}
	q.Begin()
	return q, log
}

// publishStored is publishFrom with persistent messages.
func publishStored(q *Queue, list ...uint64) *Batch {
	p := &Publication{Batch: &Batch{First: list[0], Last: list[len(list)-1], Complete: func(b *Batch) { b.Completed = true }},
		Origin: &Origin{Publisher: true, Queue: 5, Run: 9, First: list[0], Open: 1}}
	for _, id := range list {
		r := rec(id, 16, true)
		r.Priority = uint8(id % 3)
		p.Block.Append(r)
	}
	p.Batch.Add()
	q.Publish(p)
	settled(q)
	return p.Batch
}

// wantOnce sends 1 to 9 again, twice. The queue must have each once, except for the refused ones.
func wantOnce(t *testing.T, q *Queue, log *epochLog, refused ...uint64) {
	t.Helper()
	defer q.StepDown()
	for range 2 {
		b := publishStored(q, span(1, 10)...)
		if log.flush(q); !b.Completed {
			t.Fatal("no answer")
		}
		equal(t, "refused", slices.Compact(slices.Sorted(slices.Values(b.Refused()))), refused)
	}
	got, _ := all(t, q, log)
	slices.Sort(got)
	equal(t, "messages", got, slices.DeleteFunc(span(1, 10), func(id uint64) bool { return slices.Contains(refused, id) }))
}

// A failover leaves some priorities of a publication in the log. The queue is converted, and moved
// or converted back, before the publication comes again.
func TestConversionAfterFailover(t *testing.T) {
	for _, way := range [][]bool{{false}, {false, false}, {false, true}} {
		for ops := range 4 {
			t.Run(fmt.Sprint(way, ops), func(t *testing.T) {
				log := newEpochLog()
				q := leading(log, threePriorities)
				q.Begin()
				publishStored(q, span(1, 8)...)
				log.claim(ops)
				q, log = failover(q, log, ops, threePriorities)
				q.Begin()
				for _, replicated := range way {
					q, log = convertQueue(t, q, replicated)
				}
				wantOnce(t, q, log)
			})
		}
	}
}

// What one priority stores after a conversion does not replace what the others had before.
func TestFailoverAfterConversion(t *testing.T) {
	log := newEpochLog()
	q := New(Options{ID: 1, Durable: true, MaxPriority: 2, Log: log})
	publishStored(q, span(1, 6)...)
	q, log = convertQueue(t, q, true)
	publishStored(q, span(1, 7)...)
	log.flush(q)
	q, log = failover(q, log, 0, threePriorities)
	q.Begin()
	wantOnce(t, q, log)
}

// A refusal whose answer was lost stands after a conversion, and so does what was taken behind it.
func TestConversionAfterRefusal(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		t.Run(fmt.Sprint(replicated), func(t *testing.T) {
			log, set := newEpochLog(), NoSettings
			set.MaxLength, set.Overflow = 3, RejectPublish
			q := New(Options{ID: 1, Durable: true, Replicated: replicated, MaxPriority: 2, Log: log, Settings: set})
			q.Begin()
			publishStored(q, span(1, 5)...)
			q.Configure(NoSettings)
			publishStored(q, 5, 6, 7)
			log.flush(q)
			q, log = convertQueue(t, q, !replicated)
			wantOnce(t, q, log, 4)
		})
	}
}

// A client claims a message from a new leader and then returns it unseen. That must not make the
// queue's description invalid.
func TestConversionAfterReturnedClaim(t *testing.T) {
	log := newEpochLog()
	q := leading(log, threePriorities)
	q.Begin()
	publish(q, 1, 3, 16, true)
	p := takeOne(q, log)
	q, _ = failover(q, log, 0, threePriorities)
	if void, _, err := q.Claim([]Range{{p.First, p.First}}); err != nil || len(void) > 0 {
		t.Fatalf("claim: %v is void, error %v", void, err)
	}
	q.Begin()
	returned(q, nil, Return, p.First, p.First)
	q, log = convertQueue(t, q, false)
	defer q.Drop()
	got, _ := all(t, q, log)
	equal(t, "messages", got, span(1, 3))
}
