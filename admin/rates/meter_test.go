package rates

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/brokerd/brokerd/admin/timeline"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestRates tells rates from the last sample, if something has changed by then.
func TestRates(t *testing.T) {
	var s series
	begin := time.Unix(1000, 0)
	now, before := begin, time.Time{}
	add := func(one Sample) {
		one.at = now
		s.add(one, before)
		before, now = now, now.Add(Interval)
	}
	add(Sample{Counts: msgstat.Counts{10}, Received: 5})
	add(Sample{Counts: msgstat.Counts{20}, Received: 10})
	if r := s.rates(before); r.GetPublished() != 2 || r.GetAcknowledged() != 0 {
		t.Errorf("rates: %v", r)
	}
	if received, sent := s.bytes(before); received != 1 || sent != 0 {
		t.Errorf("bytes: %v %v", received, sent)
	}
	for range 100 {
		add(Sample{Counts: msgstat.Counts{20}, Received: 10})
	}
	if received, _ := s.bytes(before); len(s) != 2 || s.rates(before) != nil || received != 0 {
		t.Errorf("after minutes without messages: %d samples, rates %v", len(s), s.rates(before))
	}
	add(Sample{Counts: msgstat.Counts{70}, Received: 10})
	if r := s.rates(before); len(s) != 4 || r.GetPublished() != 10 {
		t.Errorf("after a pause: %d samples, rates %v", len(s), r)
	}
	if r := growth(&msgstat.Counts{10, msgstat.Confirmed: 5}, &msgstat.Counts{20, msgstat.Confirmed: 3}, time.Second); r.GetPublished() != 0 || r.GetConfirmed() != 2 {
		t.Errorf("rates when a number has fallen: %v", r)
	}
}

// TestHistoryIsBounded counts for two days, with a message each second.
func TestHistoryIsBounded(t *testing.T) {
	for name, tiers := range map[string][]tier{"short": short, "long": long} {
		all := make(map[string]series)
		begin := time.Unix(1_000_000_000, 0)
		now, before := begin, begin
		longest, want := 0, 0
		for _, t := range tiers {
			want += int(t.age/t.step) + 1
		}
		for ; now.Sub(begin) < 48*time.Hour; before, now = now, now.Add(Interval) {
			s := all["q"]
			s.add(Sample{at: now, Counts: msgstat.Counts{uint64(now.Sub(begin) / time.Second)}}, before)
			keep(all, "q", s, now, tiers, mostSamples)
			longest = max(longest, len(all["q"]))
		}
		s, age := all["q"], tiers[len(tiers)-1].age
		if longest > want+slack {
			t.Errorf("%s: %d samples, want at most %d", name, longest, want+slack)
		}
		if back := before.Sub(s[0].at); back < age*9/10 || back > age+time.Hour {
			t.Errorf("%s: the history goes back %v, want %v", name, back, age)
		}
		for i := range s {
			if s[i].Counts[0] != uint64(s[i].at.Sub(begin)/time.Second) || i > 0 && !s[i].at.After(s[i-1].at) {
				t.Fatalf("%s: sample %d is %v", name, i, s[i])
			}
		}
		// Where much else happens it is shorter, and it is gone when nothing has happened for so
		// long.
		keep(all, "q", s, now, tiers, 10)
		if s = all["q"]; len(s) != 10 || !s[9].at.Equal(before) {
			t.Errorf("%s: %d samples left of 10", name, len(s))
		}
		keep(all, "q", s, now.Add(11*Interval), tiers, 10)
		if len(all) != 0 {
			t.Errorf("%s: an idle queue has %d samples", name, len(all["q"]))
		}
	}
}

// TestLook tells rates between looks, the first since the channel was opened.
func TestLook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMeter(nil, "")
		key := lookKey{1, 2}
		opened := time.Now().Add(-10 * time.Second)
		rates, active := m.Look(1, 2, opened, &msgstat.Counts{msgstat.Published: 100})
		if r := rates.GetPublished(); r != 10 || !active.Equal(time.Now()) {
			t.Errorf("100 messages in 10 s: %v per second, active %v", r, active)
		}
		m.looks[key].at = m.looks[key].at.Add(-time.Minute)
		if rates, again := m.Look(1, 2, opened, &msgstat.Counts{msgstat.Published: 100}); rates != nil || !again.Equal(active) {
			t.Errorf("nothing since: %v, active %v", rates, again)
		}
	})
}

// TestSampleQueues has samples of the queues to which something has happened, for as long as they
// are there.
func TestSampleQueues(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, log := t.Context(), testlog.New(t)
	messages, err := store.Open(store.Options{Dir: t.TempDir(), Logger: log})
	must(err)
	defer func() { must(messages.Close(ctx)) }()
	b, err := cluster.Open(ctx, cluster.Options{NodeID: "n", Meta: meta.Options{Dir: t.TempDir(), Bootstrap: true}, Store: messages, Logger: log})
	must(err)
	defer func() { must(b.Close(ctx)) }()
	declare := func(name string) uint64 {
		_, _, err := b.Admin().DeclareQueue(ctx, "/", cluster.QueueSpec{Name: name})
		must(err)
		return b.State().Queue("/", name).ID
	}
	use := func(name string) uint64 {
		q := b.QueueEngine(declare(name))
		_, _, _, err := q.Get(true)
		must(err)
		testwait.Until(t, "the get to be counted", func() bool { return q.Totals()[msgstat.GotNothing] == 1 })
		return q.ID()
	}
	m := NewMeter(b, "")
	sampled := func(want ...uint64) {
		t.Helper()
		m.sampleQueues(time.Now(), mostSamples, func(timeline.Key, uint64, timeline.Figures) {})
		if got := slices.Sorted(maps.Keys(m.queues)); !slices.Equal(got, want) {
			t.Fatalf("samples of the queues %v, want %v", got, want)
		}
	}
	declare("idle")
	stays, goes := use("stays"), use("goes")
	sampled(stays, goes)
	_, err = b.Admin().DeleteQueue(ctx, "/", "goes", false, false)
	must(err)
	testwait.Until(t, "the queue to end", func() bool { return b.Gauge(goes) == nil })
	sampled(stays, use("comes")) // as many as before
}

func TestSeriesKeepToTheirMemory(t *testing.T) {
	for _, n := range []int{500, 3000, 10_000} {
		all, now := map[int]series{}, time.Unix(1000, 0)
		for i := range uint64(1000) {
			s, before := all[0], now
			now = now.Add(Interval)
			s.add(Sample{at: now, Ready: i}, before)
			keep(all, 0, s, now, short, samplesEach(n))
			if bytes := n * cap(all[0]) * int(unsafe.Sizeof(s[0])); bytes > 25e6 {
				t.Fatalf("%d series take %d bytes", n, bytes)
			}
		}
	}
}
