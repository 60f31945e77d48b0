package queue

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
)

// inventory lists everything that a queue must know of its messages wherever it is, one line for
// each.
func inventory(q *Queue) string {
	var b strings.Builder
	q.call(func() {
		fmt.Fprintf(&b, "%d ready, %d unacked\n", q.backlog.readyN, q.backlog.unackedN)
		for number, l := range q.backlog.subqueues {
			fmt.Fprintf(&b, "subqueue %d: next %d, fresh %d, seen %d\n", number, l.next&serialMask, l.curOff&serialMask, l.seen&serialMask)
			ready := map[uint64]bool{}
			l.eachReady(func(b *memBlock, lo, hi uint32) {
				for i := lo; i <= hi; i++ {
					ready[b.base+uint64(i)] = true
				}
			})
			for i := range l.idx.len() {
				m := l.idx.at(i)
				if m.dead {
					continue
				}
				buf := m.buf
				if buf == nil {
					j := newLoadJob(m)
					j.run(q.opts.Log, q.opts.LogID)
					buf = j.buf
				}
				for i, pos := uint32(0), 0; i < m.count; i++ {
					var r block.Record
					n, err := block.Parse(buf[pos:], m.tail, &r)
					if err != nil {
						panic(err)
					}
					pos += n
					if m.acked.has(i) {
						continue
					}
					off := m.base + uint64(i)
					again := ready[off] && q.wasDelivered(m, i) // a client that has come back has seen the others
					fmt.Fprintf(&b, "%d: message %d, ready %t, again %t, failed %v, until %d, timed %t\n", off&serialMask,
						binary.BigEndian.Uint64(r.Body), ready[off], again, m.failures[i], r.Deadline,
						r.Deadline == 0 || m.mayExpire && (!ready[off] || off >= l.curOff || m.back.has(i)))
				}
			}
		}
	})
	return b.String()
}

// user publishes to a queue and consumes from it.
type user struct {
	q     *Queue
	clock atomic.Int64
	id    uint64 // of the last message
	got   *sink
	c     *Consumer
	known int             // of got.offsets, those that are in out
	out   map[uint64]bool // offsets that are not settled
}

func (u *user) publish(t *rapid.T) {
	p := &Publication{Inline: rapid.Bool().Draw(t, "inline")}
	size := rapid.SampledFrom([]int{100, 9000, 9000}).Draw(t, "size")
	ttl := int64(rapid.IntRange(1, 300).Draw(t, "ttl"))
	for range rapid.IntRange(1, 30).Draw(t, "n") {
		u.id++
		r := rec(u.id, size, u.id%4 != 0)
		r.Arrived, r.Priority = u.clock.Load(), uint8(u.id/5%3)
		if u.id%3 == 0 {
			r.Deadline = r.Arrived + ttl
		}
		p.Block.Append(r)
	}
	u.q.Publish(p)
}

func (u *user) settle(t *rapid.T) {
	every := rapid.Uint64Range(1, 3).Draw(t, "every")
	u.got.mu.Lock()
	for ; u.known < len(u.got.offsets); u.known++ {
		u.out[u.got.offsets[u.known]] = true
	}
	u.got.mu.Unlock()
	s := &Settlement{Consumer: u.c, Returns: true, Outcome: rapid.SampledFrom([]Outcome{Ack, Drop, Requeue, Return}).Draw(t, "outcome")}
	for _, off := range slices.Sorted(maps.Keys(u.out)) {
		if off%every == 0 {
			s.Ranges = append(s.Ranges, Range{off, off})
			delete(u.out, off)
		}
	}
	u.q.Settle(s)
}

func (u *user) wait(t *rapid.T) {
	u.clock.Add(int64(rapid.IntRange(1, 60).Draw(t, "ms")))
	u.q.call(func() {})
}

// TestMoveWithEverything moves a queue while it is used, and compares what the new leader knows of
// the messages with what the former one did.
func TestMoveWithEverything(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		u := &user{got: newSink(), out: map[uint64]bool{}}
		u.clock.Store(1000)
		log := newScriptLog()
		o := Options{ID: 1, Durable: rapid.Bool().Draw(t, "durable"), Log: log, MaxPriority: 2, Now: u.clock.Load, Settings: NoSettings,
			Memory: NewMemory(0, 0)}
		if rapid.Bool().Draw(t, "tiny memory") {
			o.Memory = tiny()
		}
		o.Settings.DeliveryLimit = rapid.SampledFrom([]int64{None, 2}).Draw(t, "delivery limit")
		o.Settings.MessageTTL = rapid.SampledFrom([]int64{None, 200}).Draw(t, "queue ttl")
		u.q = New(o)
		u.c = &Consumer{Receiver: u.got, Prefetch: 50}
		if err := u.q.Consume(u.c); err != nil {
			t.Fatal(err)
		}
		acts := []func(*rapid.T){u.publish, u.settle, u.settle, u.settle, u.wait, func(*rapid.T) { log.flush(u.q) },
			func(*rapid.T) { o.Memory.Trim() }, func(*rapid.T) { u.q.call(u.q.log.flushAcked) }}
		use := func(most int) {
			for range rapid.IntRange(0, most).Draw(t, "steps") {
				rapid.SampledFrom(acts).Draw(t, "act")(t)
				settled(u.q)
			}
		}
		for range 5 {
			u.publish(t)
		}
		use(10)
		a, there, end := elsewhere(o.Durable)
		defer end()
		d := u.q.StartHandoff()
		for range rapid.IntRange(0, 3).Draw(t, "copies") {
			if err := d.Send(t.Context(), func(m *MovedBlock) error { use(1); return a.Put(m) }); err != nil {
				t.Fatal(err)
			}
			use(4)
		}
		if err := d.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := finish(d, a); err != nil {
			t.Fatal(err)
		}
		o.Log, o.LogID, o.Incoming = there, a.LogID(), a
		next := New(o)
		was := strings.Split(inventory(u.q), "\n")
		comeBack(t, d.Complete(), next, nil)
		is := strings.Split(inventory(next), "\n")
		for i := range max(len(was), len(is)) {
			if i >= min(len(was), len(is)) || was[i] != is[i] {
				t.Fatalf("the new leader has %q, want %q", is[min(i, len(is)):], was[min(i, len(was)):])
			}
		}
		next.Stop()
	})
}
