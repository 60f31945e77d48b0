package queue

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
)

func twoPriorities(o *Options) {
	o.TwoPriorities, o.Settings = true, NoSettings
	o.Settings.RequeueToBack = true
}

// publishPriorities publishes one message for each priority. IDs count from first, and are also the
// arrival times.
func publishPriorities(q *Queue, first uint64, size int, priorities ...uint8) {
	p := &Publication{}
	for i, priority := range priorities {
		r := rec(first+uint64(i), size, true)
		r.Priority, r.Arrived = priority, int64(first)+int64(i)
		p.Block.Append(r)
	}
	q.Publish(p)
}

// TestTwoPriorities compares the order and the count of high messages with two lists.
func TestTwoPriorities(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		memory := rapid.SampledFrom([]*Memory{tiny(), NewMemory(0, 0)}).Draw(r, "memory")
		options := func(o *Options) { o.TwoPriorities, o.Memory = true, memory }
		l := newEpochLog()
		q := leading(l, options)
		q.Begin()
		defer func() { q.StepDown() }()
		var normal, high []uint64
		next, taken := uint64(1), 0
		pop := func() (id uint64) {
			from := &high
			if taken++; len(high) == 0 || len(normal) > 0 && taken%3 == 0 && normal[0] < high[0] {
				from = &normal
			}
			id, *from = (*from)[0], (*from)[1:]
			return id
		}
		r.Repeat(map[string]func(*rapid.T){
			"publish": func(r *rapid.T) {
				list := rapid.SliceOfN(rapid.SampledFrom([]uint8{0, 5, 4, 255}), 1, 12).Draw(r, "priorities")
				publishPriorities(q, next, rapid.SampledFrom([]int{16, 5000}).Draw(r, "size"), list...)
				for _, priority := range list {
					if priority > 4 {
						high = append(high, next)
					} else {
						normal = append(normal, next)
					}
					next++
				}
			},
			"consume": func(r *rapid.T) {
				s := &sink{room: rapid.IntRange(1, 8).Draw(r, "room")}
				var want []uint64
				for range min(s.room, len(normal)+len(high)) {
					want = append(want, pop())
				}
				c := consume(t, q, s)
				l.flush(q)
				if q.Cancel(c); !slices.Equal(s.got, want) {
					r.Fatalf("got %v, want %v", s.got, want)
				}
				for _, off := range s.offsets {
					ack(q, c, off, off)
				}
			},
			"failover": func(*rapid.T) {
				q.FlushGone()
				l.flush(q)
				q, l = failover(q, l, 0, options)
				q.Begin()
				taken = 0
			},
			"": func(r *rapid.T) {
				if l.flush(q); q.Contents().High != len(high) {
					r.Fatalf("%d high messages, want %d", q.Contents().High, len(high))
				}
			},
		})
	})
}

// TestTwoPrioritiesRequeue requeues message 1 each time that it is delivered.
func TestTwoPrioritiesRequeue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		how        Outcome
		priorities []uint8
		want       []uint64
	}{
		{"a failing high message starves no normal one", Requeue, []uint8{9, 0, 0}, []uint64{1, 1, 2, 1, 1, 3}},
		{"a normal message goes to the back", Requeue, []uint8{0, 0, 9, 9, 9, 9}, []uint64{3, 4, 1, 5, 6, 2, 1}},
		{"the message of a closed channel goes first", Abandon, []uint8{0, 9, 9, 9}, []uint64{2, 3, 1, 1, 1}},
	} {
		l := newEpochLog()
		q := leading(l, twoPriorities)
		q.Begin()
		publishPriorities(q, 1, 16, c.priorities...)
		var got []uint64
		for range c.want {
			p := takeOne(q, l)
			if got = append(got, ids(p)...); ids(p)[0] == 1 {
				returned(q, nil, c.how, p.First, p.First)
			}
		}
		equal(t, c.name, got, c.want)
		q.Drop()
	}
}

// TestTwoPrioritiesBackup restores a backup into queues with and without the two priorities.
func TestTwoPrioritiesBackup(t *testing.T) {
	t.Parallel()
	open := func(two bool) (*Queue, *epochLog) {
		l := newEpochLog()
		q := leading(l, func(o *Options) { o.TwoPriorities = two })
		t.Cleanup(q.Drop)
		q.Begin()
		return q, l
	}
	for _, c := range []struct {
		from, to bool
		want     []uint64
	}{
		{true, true, []uint64{2, 4, 1, 5, 3}},
		{false, true, []uint64{2, 4, 1, 5, 3}},
		{true, false, []uint64{1, 3, 2, 4, 5}},
	} {
		from, _ := open(c.from)
		to, l := open(c.to)
		publishPriorities(from, 1, 16, 0, 9, 0, 9, 9)
		_, err := from.Save(t.Context(), nil, func(b *SavedBlock) error {
			p := &Publication{Batch: &Batch{}}
			p.Block.Records, p.Block.Count = slices.Clone(b.Records), int(b.Count)
			p.Batch.Add()
			to.Restorer().Add(p, SavedRun{}, false)
			return nil
		}, func(SavedRun) {})
		if err != nil {
			t.Fatal(err)
		}
		l.flush(to)
		got, _ := all(t, to, l)
		equal(t, "restored messages", got, c.want)
	}
}

func TestNoPriorityIsNotZero(t *testing.T) {
	q := leading(newEpochLog(), func(o *Options) { o.StrictPriorities = true })
	defer q.StepDown()
	for want, properties := range map[int][]byte{0: {byte(wire.FlagPriority >> 8), 0, 0}, 4: {0, 0}} {
		for _, envelope := range [][]byte{nil, []byte("8 bytes.")} {
			record := block.AppendRecord(nil, &block.Record{RoutingKey: []byte("key"), Properties: properties, Envelope: envelope})
			if got := q.backlog.subqueueFor(record); got != want {
				t.Errorf("properties %x, envelope %q: level %d, want %d", properties, envelope, got, want)
			}
		}
	}
}
