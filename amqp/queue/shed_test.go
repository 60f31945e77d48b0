package queue

import (
	"strconv"
	"testing"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Each queue has only an open tail, or only blocks that it needs next.
func TestSmallBacklogsAreShed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		messages   uint64
		persistent bool
	}{{5, true}, {5, false}, {14, true}, {14, false}} {
		m, logs := NewMemory(1<<20, 0), map[*Queue]*scriptLog{}
		m.SetLeft(512 << 10)
		for range 20 {
			l := newScriptLog()
			q := newQueue(l, m)
			for id := range c.messages {
				publish(q, id, id+1, 10_000, c.persistent)
			}
			l.flush(q)
			logs[q] = l
		}
		for range 10 {
			m.Trim()
			for q, l := range logs {
				l.flush(q)
			}
		}
		if m.Resident() > 384<<10 {
			t.Errorf("%+v: %d bytes stay in memory", c, m.Resident())
		}
		for q, l := range logs {
			s := newSink()
			consume(t, q, s)
			l.flush(q)
			equal(t, "deliveries", s.taken(), span(0, c.messages))
			q.Drop()
			settled(q)
		}
		if m.Resident()+m.loading.Load()+m.count.Load() != 0 || !m.reads.TryAcquire(maxReading) {
			t.Errorf("%+v: left over: %d bytes, %d loading, %d queues", c, m.Resident(), m.loading.Load(), m.count.Load())
		}
	}
}

func queueOfTenant(t *testing.T, m *Memory, tenant string, o Options) *Queue {
	o.ID, o.Log, o.Memory, o.Tenant, o.Features.Shares = 1, newScriptLog(), m, tenant, func() bool { return tenant != "upgraded" }
	q := New(o)
	t.Cleanup(q.Stop)
	return q
}

func TestKeysKeepToTheirShare(t *testing.T) {
	t.Parallel()
	m := NewMemory(32<<10, 0)
	held := &dedup.Options{Header: "message_id", Held: true}
	open := func(tenant string) *Queue { return queueOfTenant(t, m, tenant, Options{Deduplication: held}) }
	room := func(q *Queue, n int, worker bool) int {
		a, _ := q.Query(nil, Query{Kind: QueryRoom, Room: RoomRequest{Sizes: make([]uint32, n), Worker: worker}})
		return a.Granted
	}
	greedy, taken := open("greedy"), uint64(0)
	add := func() {
		put(greedy, marked(taken, strconv.Itoa(int(taken)), false)).confirmed(t)
		taken++
	}
	for taken < 2000 && room(greedy, 1, false) == 1 {
		add()
	}
	if taken < 400 || m.keys.Used() > m.keys.Size() || len(m.ShortOfKeys()) != 1 {
		t.Fatalf("%d keys take %d bytes, and %q must ask", taken, m.keys.Used(), m.ShortOfKeys())
	}
	if modest, worker := room(open("modest"), 50, false), room(greedy, 5, true); modest != 50 || worker != 1 {
		t.Errorf("another tenant has room for %d keys, and a worker for %d; want 50 and 1", modest, worker)
	}
	for taken < 1200 { // what arrives without a grant is kept, and earns no further room
		add()
	}
	if full, empty, old := room(greedy, 1, false), room(open("greedy"), 50, false), room(open("upgraded"), 50, false); full != 0 || empty != 16 || old != 50 {
		t.Errorf("room for %d, %d and %d keys; want 0, 16 and 50", full, empty, old)
	}

	equal(t, "messages", drain(t, greedy), span(0, taken))
	for range keyTrims {
		m.Trim()
	}
	if settled(greedy); m.keys.Used() != 0 {
		t.Errorf("%d bytes are held for messages that have left", m.keys.Used())
	}
}

func TestGroupsKeepToTheirShare(t *testing.T) {
	t.Parallel()
	m := NewMemory(2<<20, 0)
	hold := func(tenant string, groups uint64) (*Queue, int) {
		q := queueOfTenant(t, m, tenant, Options{Settings: byRoutingKey(1)})
		publishKeyed(q, 0, groups, groups)
		consume(t, q, newSink())
		return q, status(t, q).Unacked
	}
	first, _ := hold("greedy", 3000)
	second, got := hold("greedy", 3000)
	if got == 0 || got == 3000 {
		t.Errorf("%d groups are served above the share, want some", got)
	}
	if _, got := hold("modest", 130); got != 130 {
		t.Errorf("%d of another tenant's 130 groups are served", got)
	}
	first.Drop()
	testwait.Until(t, "the other groups", func() bool { return second.Counters().Unacked == 3000 })
}

func TestSmallBlocksAreJoined(t *testing.T) {
	t.Parallel()
	l, m := newScriptLog(), NewMemory(8<<10, 0)
	q := newQueue(l, m)
	for id := range uint64(30) {
		publish(q, id, id+1, 10_000, true)
		l.flush(q)
		m.Trim()
		l.flush(q)
	}
	for _, first := range []uint64{0, 7} {
		q.call(func() {
			if n := q.backlog.subqueues[0].idx.len(); n > 8 || q.pager.resident > 0 {
				t.Errorf("%d blocks, and %d bytes in memory", n, q.pager.resident)
			}
		})
		s := newSink()
		c := consume(t, q, s)
		l.flush(q)
		equal(t, "deliveries", s.taken(), span(first, 30))
		ack(q, c, first, first+6)
		q.Stop()
		l.flush(q)
		q = New(Options{ID: 1, Durable: true, Log: l, Memory: m, Recovered: l.recovered(true)})
	}
	q.Drop()
}
