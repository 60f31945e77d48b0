package queue

import (
	"flag"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
)

var groupBacklog = flag.Uint64("group-backlog", 100_000, "messages in the tests of memory with groups")

func byRoutingKey(inFlight int32) Settings {
	set := NoSettings
	set.Groups = &Grouping{By: "routing-key", MaxInFlight: inFlight}
	return set
}

// durableWith returns a durable queue with a share of 2 MiB for each 100,000 of groupBacklog, up to
// the default.
func durableWith(t *testing.T, set Settings) (*Queue, *scriptLog) {
	log := newScriptLog()
	q := New(Options{ID: 1, Durable: true, Log: log, Settings: set, Memory: NewMemory(0, int64(min(*groupBacklog/100_000, 16))<<21)})
	t.Cleanup(q.Stop)
	return q, log
}

// publishKeyed publishes the messages [from, to), each with its id modulo keys as routing key.
func publishKeyed(q *Queue, from, to, keys uint64) {
	for from < to {
		p := &Publication{}
		for ; from < to && p.Block.Count < 1000; from++ {
			r := rec(from, 16, true)
			r.RoutingKey = strconv.AppendUint(nil, from%keys, 10)
			p.Block.Append(r)
		}
		q.Publish(p)
	}
}

func TestGroupKeys(t *testing.T) {
	t.Parallel()
	headers := wire.Table{}.Set("text", wire.String("7")).Set("number", wire.Int32(7)).Set("x-amqp-group-id", wire.String("long"))
	full := wire.Properties{Flags: wire.FlagHeaders | wire.FlagCorrelationID | wire.FlagAppID, Headers: headers, CorrelationID: "c", AppID: "g"}
	bare := wire.Properties{Flags: wire.FlagHeaders, Headers: headers}
	for by, want := range map[string][2]string{
		"routing-key": {"k", "k"}, "correlation-id": {"c", ""}, "group-id": {"g", "long"},
		"header:text": {"7", "7"}, "header:number": {"7", "7"}, "header:none": {"", ""},
	} {
		for i, p := range []wire.Properties{full, bare} {
			keys := newKeyReader(by)
			if got := keys.key(&block.Record{RoutingKey: []byte("k"), Properties: p.Append(nil)}); string(got) != want[i] {
				t.Errorf("%s of %+v: got %q, want %q", by, p, got, want[i])
			}
		}
	}
}

func TestStuckGroupBlocksNoOther(t *testing.T) {
	t.Parallel()
	q, log := durableWith(t, byRoutingKey(1))
	n, s := *groupBacklog, newSink()
	publishKeyed(q, 0, n, 1)
	publishKeyed(q, n, n+4, n)
	log.flush(q)
	c := &Consumer{Receiver: s, Tag: "worker"}
	if err := q.Consume(c); err != nil {
		t.Fatal(err)
	}
	log.flush(q)
	equal(t, "deliveries", s.taken(), []uint64{0, n + 1, n + 2, n + 3})
	if got := status(t, q); got.Resident > q.pager.mem.PerQueue || got.Ready != int(n) {
		t.Errorf("%+v, want %d ready within %d bytes", got, n, q.pager.mem.PerQueue)
	}
	q.call(func() {
		if q.behind || q.waitsForConsumers() {
			t.Error("the consumer has room, but counts as too slow")
		}
	})
	if a, _ := q.Query(c, Query{Kind: QueryPending}); a.More {
		t.Error("a link would never finish draining")
	}
	r, err := q.Groups(2)
	if err != nil {
		t.Fatal(err)
	}
	if g := r.Largest[0]; g.Key != "0" || g.Holder != "worker" || g.Unacked != 1 || !r.Partial && (g.Ready != int(n) || r.Groups != 4) {
		t.Errorf("report %+v", r)
	}
	loads := log.loads
	for i := range uint64(50) {
		ack(q, c, i, i)
		log.flush(q)
	}
	if equal(t, "the group resumes", s.taken()[4:], span(1, 51)); log.loads > loads+1 {
		t.Errorf("%d loads for one block", log.loads-loads)
	}
	_, _ = q.purgeThen(func(error) {})
	log.flush(q)
	q.call(func() {
		if q.groups.listed > 0 {
			t.Errorf("%d messages are listed after a purge", q.groups.listed)
		}
	})
}

func TestManyGroupsInBoundedMemory(t *testing.T) {
	t.Parallel()
	q, log := durableWith(t, byRoutingKey(1))
	n, s := *groupBacklog, newSink()
	publishKeyed(q, 0, n, n)
	log.flush(q)
	c := consume(t, q, s) // without a prefetch limit
	for done := uint64(0); done < n; {
		log.flush(q)
		got, limit := status(t, q), q.pager.mem.PerQueue+aheadBytes
		if got.Unacked == 0 || got.Resident > limit {
			t.Fatalf("after %d messages: %+v, want deliveries within %d bytes", done, got, limit)
		}
		ack(q, c, done, done+uint64(got.Unacked)-1)
		done += uint64(got.Unacked)
	}
	equal(t, "deliveries", s.taken(), span(0, n))
}

func TestCensusKeepsTheLargestOfManyGroups(t *testing.T) {
	t.Parallel()
	c := census{counted: map[groupID]*GroupStatus{}}
	for i := range maxCounted + 10 {
		if c.Examined++; i > 5000 {
			c.statusOf([]byte("hot")).Ready++
		}
		c.statusOf([]byte(strconv.Itoa(i))).Ready++
	}
	if c.rank(1); !c.Partial || len(c.counted) > maxCounted || c.Largest[0].Ready != maxCounted-4991 || c.Oldest[0].Key != "0" {
		t.Errorf("%d groups counted: %+v", len(c.counted), c.GroupReport)
	}
}

func TestFewGroupsSpreadOverConsumers(t *testing.T) {
	t.Parallel()
	q, log := durableWith(t, byRoutingKey(1))
	sinks := []*sink{newSink(), newSink(), newSink()}
	for _, s := range sinks {
		consume(t, q, s)
	}
	publishKeyed(q, 0, 5000, 3)
	log.flush(q)
	for i, s := range sinks {
		equal(t, "deliveries", s.taken(), []uint64{uint64(i)})
	}
}

// A node repeats an acknowledgement to the next leader, which never reads the message's key.
func TestRepeatedAckIsDurableBeforeTheGroupGoesOn(t *testing.T) {
	t.Parallel()
	grouped := func(o *Options) { o.Settings = byRoutingKey(1); o.Settings.RequeueToBack = true }
	l, s := newEpochLog(), newSink()
	q := leading(l, grouped)
	q.Begin()
	consume(t, q, s)
	publishKeyed(q, 0, 3, 1)
	l.flush(q)
	first := s.offsets[0]
	q, l = failover(q, l, 0, grouped)
	defer q.StepDown()
	if _, _, err := q.Claim([]Range{{first, first}}); err != nil {
		t.Fatal(err)
	}
	ack(q, nil, first, first)
	q.Begin()
	c := consume(t, q, s)
	settled(q)
	equal(t, "before the commit", s.taken(), []uint64{0})
	l.flush(q)
	returned(q, c, Release, first+1, first+1)
	l.flush(q)
	equal(t, "after the commit and a requeue", s.taken(), []uint64{0, 1, 1})
}

func TestLeastBusy(t *testing.T) {
	t.Parallel()
	for _, set := range []Settings{NoSettings, byRoutingKey(1)} {
		q, log := durableWith(t, set)
		slow, fast, low := newSink(), newSink(), newSink()
		consume(t, q, slow)
		if err := q.Consume(&Consumer{Receiver: low, Priority: -1}); err != nil {
			t.Fatal(err)
		}
		publishKeyed(q, 0, 1, 1000)
		log.flush(q)
		c := consume(t, q, fast)
		set.LeastBusy = true
		q.Configure(set)
		for i := uint64(1); i < 200; i++ {
			publishKeyed(q, i, i+1, 1000)
			log.flush(q)
			equal(t, "the busy consumer", slow.taken(), []uint64{0})
			ack(q, c, i, i)
		}
		q.call(func() {
			if slices.ContainsFunc(q.consumers.ready.levels, func(l *level) bool { return len(l.ring) > 100 }) {
				t.Error("a ring grows with each delivery")
			}
		})
		publishKeyed(q, 200, 205, 1000)
		log.flush(q)
		equal(t, "equally busy consumers take turns", slow.taken(), []uint64{0, 201, 203})
		equal(t, "the consumer of lower priority", low.taken(), nil)
	}
}

func TestGroupsWithTwoPriorities(t *testing.T) {
	t.Parallel()
	l := newEpochLog()
	q := leading(l, func(o *Options) { o.Settings, o.TwoPriorities = byRoutingKey(9), true })
	defer q.StepDown()
	q.Begin()
	p := &Publication{}
	for id := range uint64(9) {
		r := rec(id, 16, true)
		r.Priority = uint8(id)
		p.Block.Append(r)
	}
	q.Publish(p)
	l.flush(q)
	got, _ := all(t, q, l)
	equal(t, "deliveries", got, []uint64{5, 6, 0, 7, 8, 1, 2, 3, 4})
}

func TestGroupTable(t *testing.T) {
	t.Parallel()
	var got table[uint64, int]
	want, rng := map[uint64]int{}, rand.New(rand.NewPCG(1, 1))
	for i := 1; i < 200_000; i++ {
		key := rng.Uint64N(20_000)
		key *= key
		if got.get(key) != want[key] || got.n != len(want) || got.remove(key) != want[key] {
			t.Fatalf("step %d: key %d has lost the value %d", i, key, want[key])
		}
		if delete(want, key); i < 100_000 && i%3 > 0 {
			want[key] = i
			got.add(key, i)
		}
	}
	if len(got.slots) != keptSlots {
		t.Errorf("%d slots for %d entries", len(got.slots), got.n)
	}
}

func TestCommittingGroupKeepsItsTurn(t *testing.T) {
	t.Parallel()
	q, log := durableWith(t, byRoutingKey(1))
	publishKeyed(q, 0, 4, 2)
	publishKeyed(q, 4, 20, 20)
	s := newSink()
	var workers []*Consumer
	for i := range keptShare {
		workers = append(workers, &Consumer{Receiver: s, Prefetch: 1})
		if err := q.Consume(workers[i]); err != nil {
			t.Fatal(err)
		}
		log.flush(q)
	}
	ack(q, workers[0], 0, 0)
	settled(q)
	equal(t, "one worker waits for the log", s.taken()[keptShare:], nil)
	ack(q, workers[1], 1, 1)
	settled(q)
	equal(t, "a second one does not", s.taken()[keptShare:], []uint64{10})
	log.flush(q)
	equal(t, "after the commit", s.taken()[keptShare:], []uint64{10, 2})
}

func TestGroupAckWritesOneBitmapAtOnce(t *testing.T) {
	t.Parallel()
	q, log := durableWith(t, byRoutingKey(1))
	c := consume(t, q, newSink())
	for i := range uint64(20) { // a segment each
		publishKeyed(q, i, i+1, 1)
		log.flush(q)
	}
	for i := range uint64(10) {
		ack(q, c, i, i)
		settled(q)
		log.claim(100)
		if ops := log.claimed; len(ops) != 2 || ops[0].Kind != block.OpGone || ops[1].Lazy {
			t.Fatalf("ack %d: %d ops, want a bitmap and a barrier", i, len(ops))
		}
		log.flush(q)
	}
}

// The test measures the heap, so it is not parallel.
func TestGroupIndexIsAsLargeAsAccounted(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	n := *groupBacklog
	for _, keys := range []uint64{1, n / 40, n} {
		q, log := durableWith(t, byRoutingKey(1))
		publishKeyed(q, 0, n, keys)
		log.flush(q)
		before, s := heap()-status(t, q).Resident, newSink()
		consume(t, q, s)
		log.flush(q)
		q.call(func() { s.got, s.offsets, s.again = nil, nil, nil })
		accounted := status(t, q).Resident
		used := heap() - before
		if t.Logf("%d keys: %d bytes used, %d accounted", keys, used, accounted); used > accounted*3/2 {
			t.Error("the queue uses far more than it accounts for")
		}
	}
}
