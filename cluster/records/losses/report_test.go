package losses

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func judged(r *Report, step time.Duration) []*Entry {
	return r.judge(func(*Source) bool { return true }, func(e *Entry) Status { return e.Status }, step)
}

var midnight = time.Unix(1_800_000_000, 0).Truncate(24 * time.Hour)

func TestAReportReadsWhatEncodeWrites(t *testing.T) {
	const odd = `a,"Messages":7,"First":"x","Last":"}` + "\n\\"
	want := Entry{ID: 1 << 63, Source: sourceAt(odd, odd), Messages: 3, First: midnight, Last: midnight.Add(1),
		Keys: []string{odd}, Clients: []Client{{odd, odd, odd}}, Mismatch: odd}
	want.Cause, want.Lifetime, want.Status = odd, odd, Routine
	line := Encode(nil, want)
	var r Report
	for n := range len(line) {
		r.Add(line[:n])
	}
	if got := judged(&r, 0); len(got) > 0 {
		t.Fatalf("a torn line gives %+v", got[0])
	}
	r.Add(line)
	if got := judged(&r, 0); len(got) != 1 || !reflect.DeepEqual(*got[0], want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// The model sets the credits off against the single entries.
func TestJoiningChangesNoSumAndNoStep(t *testing.T) {
	rng := testwait.Rand(t)
	describe := func(entries []*Entry) (lines []string) {
		steps := map[string]uint64{}
		for _, e := range entries {
			steps[fmt.Sprint(e.Last.Unix()/3600, e.Status)] += e.Messages
		}
		for _, e := range Sum(entries) {
			lines = append(lines, fmt.Sprintln(e.Source, e.Messages, e.Credited, e.First, e.Last, e.Clients))
		}
		return append(lines, fmt.Sprint(steps))
	}
	for range 200 {
		queues := testawkward.New(rng).Names(2, testawkward.NotEmpty, testawkward.UTF8) // entries are JSON
		var r Report
		var single []*Entry
		at := midnight
		for id := range uint64(40) {
			at = at.Add(time.Duration(31+rng.IntN(1<<rng.IntN(11))) * time.Second)
			e := Entry{ID: id, Source: sourceAt("/", queues[rng.IntN(2)]), Messages: 1 + rng.Uint64N(9), First: at.Add(-30 * time.Second), Last: at}
			switch rng.IntN(30) {
			case 0:
				e.Status = Restored
			case 1:
				e.Cause = "another"
			case 2, 3:
				e.Status, e.Messages, e.Clients = Requested, 0, []Client{{User: "ann"}}
			}
			r.Add(Encode(nil, e))
			single = slices.Insert(single, 0, &e)
		}
		if got, want := describe(judged(&r, time.Hour)), describe(setOff(single)); !slices.Equal(got, want) {
			t.Fatalf("got\n%v\nwant\n%v", got, want)
		}
	}
}

// steadyDay returns what is stored of queues that lose messages all day.
func steadyDay(queues, versions int) (stored []byte) {
	for i := range 24 * 60 * queues {
		at := midnight.Add(time.Duration(i/queues) * time.Minute)
		e := Entry{ID: uint64(i) * 0x9e3779b97f4a7c15, Source: sourceAt("/", fmt.Sprint("prices.", i%queues)), First: at, Last: at}
		e.Cause = "message-ttl=60000 (policy 'prices')"
		for range versions {
			e.Messages, e.Last = e.Messages+100, e.Last.Add(9*time.Second)
			stored = Encode(stored, e)
		}
	}
	return stored
}

func sumsOf(d *digest) []*Entry {
	var r Report
	d.copyTo(&r, Query{})
	return Sum(judged(&r, time.Hour))
}

func TestAReportAllocatesNothingForEachEntry(t *testing.T) {
	stored := steadyDay(2, 2)
	n := testing.AllocsPerRun(1, func() {
		d := newDigest()
		d.add(stored)
		if sums := sumsOf(d); len(sums) != 2 || sums[0].Messages != 24*60*200 {
			t.Errorf("got %+v", sums)
		}
	})
	if n > 500 {
		t.Errorf("%v allocations for 2,880 entries", n)
	}
}

// BenchmarkReport sums up about 16 MiB, the default of audit.max_bytes. It leaves out reading the stream.
func BenchmarkReport(b *testing.B) {
	stored := steadyDay(8, 6)
	b.Run("plain decoding", func(b *testing.B) {
		for b.Loop() {
			for line := range bytes.Lines(stored) {
				Decode(line)
			}
		}
	})
	b.Run("first request", func(b *testing.B) {
		for b.Loop() {
			d := newDigest()
			d.add(stored)
			sumsOf(d)
		}
	})
	b.Run("later request", func(b *testing.B) {
		d := newDigest()
		d.add(stored)
		for b.Loop() {
			sumsOf(d)
		}
	})
}
