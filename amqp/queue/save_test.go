package queue

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/test/kit/testawkward"
)

// savedQueue collects what Save finds, over several calls.
type savedQueue struct {
	records map[uint64][]byte // by offset, with the body
	runs    []SavedRun
	next    []uint64
}

func (s *savedQueue) save(t testing.TB, q *Queue) {
	saved, err := s.saveErr(q)
	if err != nil {
		t.Fatal(err)
	}
	if saved.Lost > 0 {
		t.Fatalf("%d messages could not be read", saved.Lost)
	}
	s.next = saved.Next
}

func (s *savedQueue) saveErr(q *Queue) (*Saved, error) {
	if s.records == nil {
		s.records = map[uint64][]byte{}
	}
	s.runs = nil
	return q.Save(context.Background(), s.next, func(b *SavedBlock) error {
		h, records, err := block.ParseStored(block.AppendStored(nil, block.Header{Base: b.Base, Count: b.Count}, b.Records, b.Tail))
		if err != nil {
			return err
		}
		for i := range uint64(h.Count) {
			n := block.RecordLen(records)
			if s.records[b.Base+i] != nil {
				return fmt.Errorf("offset %d came twice", b.Base+i)
			}
			s.records[b.Base+i] = records[:n]
			records = records[n:]
		}
		return nil
	}, func(r SavedRun) { s.runs = append(s.runs, r) })
}

// each calls visit for the messages that were there at the last moment.
func (s *savedQueue) each(visit func(run SavedRun, record []byte)) {
	for _, r := range s.runs {
		for off := r.First; off <= r.Last; off++ {
			visit(r, s.records[off])
		}
	}
}

func idOf(record []byte) uint64 {
	var r block.Record
	if _, err := block.Parse(record, nil, &r); err != nil {
		panic(err)
	}
	return binary.BigEndian.Uint64(r.Body)
}

// TestSaveAndRestore saves a queue in two steps after whatever happened to it, and has another
// queue get it: that has all that is ready and all that consumers have, in order.
func TestSaveAndRestore(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		memory := int64(0)
		if rapid.Bool().Draw(r, "paged") {
			memory = 1
		}
		log := newScriptLog()
		set := NoSettings
		set.DeliveryLimit = 100
		o := Options{ID: 3, Durable: true, Log: log, Memory: NewMemory(memory, memory), Settings: set,
			MaxPriority: uint8(rapid.SampledFrom([]int{0, 2}).Draw(r, "priorities"))}
		q := New(o)
		defer func() {
			q.Drop()
			settled(q)
		}()
		var saved savedQueue
		next := uint64(1)
		var out []Piece
		for range rapid.IntRange(1, 20).Draw(r, "steps") {
			switch rapid.SampledFrom([]string{"publish", "publish", "get", "settle", "settle", "flush", "save"}).Draw(r, "step") {
			case "publish":
				n := uint64(rapid.IntRange(1, 60).Draw(r, "n"))
				size := testawkward.Rapid(r).SizeOr(rapid.SampledFrom([]int{8, 2000}).Draw(r, "size"), block.LargeBody)
				for id := next; id < next+n; id++ {
					p := &Publication{}
					m := rec(id, size, rapid.Bool().Draw(r, "persistent"))
					m.Priority = uint8(id % 3)
					p.Block.Append(m)
					q.Publish(p)
				}
				next += n
			case "get":
				for range rapid.IntRange(1, 40).Draw(r, "gets") {
					committing(log, q, func() {
						if p, _, ok, err := q.Get(false); err == nil && ok {
							out = append(out, p)
						}
					})
				}
			case "settle":
				outcome := rapid.SampledFrom([]Outcome{Ack, Requeue, Return}).Draw(r, "outcome")
				for len(out) > 0 && rapid.IntRange(0, 9).Draw(r, "more") > 0 {
					i := rapid.IntRange(0, len(out)-1).Draw(r, "which")
					q.Settle(&Settlement{Outcome: outcome, Ranges: []Range{{out[i].First, out[i].First}}})
					out = slices.Delete(out, i, i+1)
				}
			case "flush":
				log.flush(q)
			case "save":
				committing(log, q, func() { saved.save(t, q) })
			}
		}
		log.flush(q)
		committing(log, q, func() { saved.save(t, q) })

		restored := newScriptLog()
		copied := New(Options{ID: 4, Durable: true, Log: restored, MaxPriority: o.MaxPriority, Settings: set})
		defer func() {
			copied.Drop()
			settled(copied)
		}()
		saved.each(func(run SavedRun, record []byte) {
			var m block.Record
			if _, err := block.Parse(record, nil, &m); err != nil {
				t.Fatal(err)
			}
			p := &Publication{Batch: &Batch{}}
			p.Batch.Add()
			p.Block.Append(&m)
			copied.Restorer().Add(p, run, false)
		})
		for _, p := range out { // a backup has them as if their consumers were gone
			q.Settle(&Settlement{Outcome: Requeue, Ranges: []Range{{p.First, p.First}}})
		}
		held := map[uint64]bool{}
		for _, p := range out {
			held[ids(p)[0]] = true
		}
		log.flush(q)
		want, got := peeked(t, q, held), peeked(t, copied, nil)
		if !slices.Equal(got, want) {
			t.Fatalf("restored\n%v\nwant\n%v", got, want)
		}
		for i, m := range got {
			var p Piece
			committing(restored, copied, func() { p, _, _, _ = copied.Get(false) })
			if g := fmt.Sprintf("%d: %d bytes, ", ids(p)[0], p.Bytes-recordOverhead); !strings.HasPrefix(m, g) ||
				!strings.HasSuffix(m, fmt.Sprintf("again %t, failed %d", p.Redelivered, p.Failures)) {
				t.Fatalf("message %d is %s: a consumer gets %s again %t, failed %d", i, m, g, p.Redelivered, p.Failures)
			}
		}
	})
}

// recordOverhead is the bytes of a record of rec beside its body.
var recordOverhead = rec(0, 8, false).Len() - 8

// peeked lists the ready messages. Requeued are those whose last failed delivery does not count.
func peeked(t testing.TB, q *Queue, requeued map[uint64]bool) (list []string) {
	for from := (PeekFrom{}); ; {
		page, next, err := q.Peek(from, MaxPeek)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range page {
			id := binary.BigEndian.Uint64(m.Record.Body)
			if requeued[id] {
				m.Failures--
			}
			list = append(list, fmt.Sprintf("%d: %d bytes, priority %d, again %t, failed %d", id, len(m.Record.Body), m.Priority, m.Redelivered, m.Failures))
		}
		if next == nil {
			return list
		}
		from.At = next
	}
}

// TestSaveIsOneMoment saves a queue whose messages go round: each is published again before it is
// acknowledged. So at any moment all are there, and no moment is one at which a message is between
// its two places.
func TestSaveIsOneMoment(t *testing.T) {
	t.Parallel()
	q := New(Options{ID: 3, Log: newScriptLog()})
	defer func() {
		q.Drop()
		settled(q)
	}()
	const messages = 20_000
	for id := uint64(1); id <= messages; id += 100 {
		publish(q, id, id+100, 500, false)
	}
	var stop atomic.Bool
	var rounds atomic.Int64
	var circling sync.WaitGroup
	circling.Go(func() {
		for !stop.Load() {
			p, _, ok, err := q.Get(false)
			if err != nil || !ok {
				t.Errorf("got %v, %v", ok, err)
				return
			}
			publish(q, ids(p)[0], ids(p)[0]+1, 500, false)
			q.Settle(&Settlement{Outcome: Ack, Ranges: []Range{{p.First, p.First}}})
			rounds.Add(1)
		}
	})
	for range 10 {
		var saved savedQueue
		saved.save(t, q)
		there := map[uint64]int{}
		saved.each(func(_ SavedRun, record []byte) { there[idOf(record)]++ })
		if len(there) != messages {
			t.Errorf("%d messages of %d were there at one moment, after %d rounds", len(there), messages, rounds.Load())
		}
	}
	stop.Store(true)
	circling.Wait()
	t.Logf("%d messages went round meanwhile", rounds.Load())
}

// TestSaveSaysWhatIsLost saves a queue of which a block is damaged in the log.
func TestSaveSaysWhatIsLost(t *testing.T) {
	log := newScriptLog()
	q := New(Options{ID: 3, Durable: true, Log: log, Memory: NewMemory(1, 1)})
	defer func() {
		q.Drop()
		settled(q)
	}()
	const messages = 1000
	for id := uint64(1); id <= messages; id += 10 {
		publish(q, id, id+10, 2000, true)
	}
	log.flush(q)
	log.mu.Lock()
	stored := slices.SortedFunc(maps.Keys(log.blocks), func(x, y block.Desc) int { return cmp.Compare(x.Base, y.Base) })
	middle := stored[len(stored)/2] // the last one may be in memory
	delete(log.blocks, middle)
	damaged := uint64(middle.Count)
	log.mu.Unlock()
	var s savedQueue
	saved, err := s.saveErr(q)
	if err != nil {
		t.Fatal(err)
	}
	there := uint64(0)
	s.each(func(SavedRun, []byte) { there++ })
	if damaged == 0 || saved.Lost != damaged || there != messages-damaged {
		t.Fatalf("%d messages saved and %d lost, want %d lost of %d", there, saved.Lost, damaged, messages)
	}
}

// TestRestoreRepetitions restores messages with the same key, which were in the queue together as
// the key was forgotten in between.
func TestRestoreRepetitions(t *testing.T) {
	for _, held := range []bool{false, true} {
		for _, priority := range []uint8{0, 3} {
			l := newScriptLog()
			o := Options{ID: 1, Durable: true, Log: l, MaxPriority: priority, Deduplication: &dedup.Options{Header: "message_id", Held: held}}
			q := New(o)
			next := uint64(0)
			restore := func(keys ...string) {
				p := &Publication{Batch: &Batch{First: 1, Last: 1}}
				p.Batch.Add()
				for _, k := range keys {
					next++
					m := marked(next, k, next%3 > 0)
					m.Priority = uint8(next % 2)
					p.Block.Append(m)
				}
				q.Restorer().Add(p, SavedRun{}, false)
			}
			restore("a", "b", "a", "a", "")
			restore("a", "b")
			l.flush(q)
			restore("b", "c")
			again := put(q, marked(100, "a", true), marked(101, "b", true), marked(102, "c", true), marked(103, "d", true))
			l.flush(q)
			again.confirmed(t)
			var got []uint64
			committing(l, q, func() { got = drain(t, q) })
			slices.Sort(got)
			equal(t, fmt.Sprintf("held %t, priority %d: taken", held, priority), got, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 103})
			l.flush(q)
			q.Stop()
			o.Recovered = l.recovered(false)
			q = New(o)
			after := put(q, marked(200, "a", true), marked(201, "e", true))
			l.flush(q)
			after.confirmed(t)
			committing(l, q, func() { got = drain(t, q) })
			if want := []uint64{200, 201}; held {
				equal(t, "taken after a restart", got, want)
			} else {
				equal(t, "taken after a restart", got, want[1:])
			}
			q.Drop()
			settled(q)
		}
	}
}

func TestRestoredMessagesSurviveTheLeader(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	for id := uint64(1); id <= 5; id++ {
		p := &Publication{Batch: &Batch{First: 1, Last: 1}}
		p.Batch.Add()
		p.Block.Append(rec(id, 16, id%2 == 0))
		q.Restorer().Add(p, SavedRun{}, false)
	}
	l.flush(q)
	q, l = failover(q, l, 0, nil)
	q.Begin()
	got, _ := all(t, q, l)
	equal(t, "messages of the next leader", got, span(1, 6))
	q.Drop()
}
