package timeline

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

var begin = time.Unix(1_800_000_000, 0)

func at(seconds int) time.Time { return begin.Add(time.Duration(seconds) * time.Second) }

// run samples every so many seconds of (from, to], and returns the records of each minute.
func run(r *Recorder, from, to, every int, sample func(second int, observe Observer)) (records [][]byte) {
	for s := from + every; s <= to; s += every {
		if r.Round(at(s), 2, func(observe Observer) { sample(s, observe) }); s%60 == 0 {
			r.Cut(StepBytes)
			_ = r.Save(func(b []byte) error { records = append(records, b); return nil })
		}
	}
	return records
}

type shown struct {
	known     uint32
	ready     uint64
	published float64
	partial   bool
}

func chartOf(key Key, minutes int, records ...[][]byte) (list []shown) {
	c := NewChart([]Key{key}, key == Cluster, begin, at(minutes*60-1), Step)
	for _, b := range slices.Concat(records...) {
		c.Add(b)
	}
	for _, p := range c.Points() {
		list = append(list, shown{p.KnownSeconds, p.MessagesReady, p.Published, p.Partial})
	}
	return list
}

func expect(t *testing.T, got []shown, want ...shown) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestQueueChangesNodes(t *testing.T) {
	lead := func(node string, from, to int) [][]byte {
		return run(NewRecorder(node, begin), 0, 300, 5, func(s int, observe Observer) {
			if s > from && s <= to {
				observe(1, 0, Figures{ready: 500, published: uint64(s-from) * 3})
			}
		})
	}
	a, b, c := lead("a", 60, 90), lead("b", 90, 150), lead("c", 240, 300)
	whole := shown{60, 500, 3, false}
	expect(t, chartOf(1, 5, c, a, b, a), shown{}, whole, shown{30, 500, 3, false}, shown{}, whole)
	for n := range a[1] {
		expect(t, chartOf(1, 2, [][]byte{a[1][:n]}), shown{}, shown{})
	}
}

func TestTotalsSayWhenANodeIsMissing(t *testing.T) {
	sample := func(s int, observe Observer) {
		if s == 20 {
			s = 0 // a connection is closing
		}
		observe(Cluster, 0, Figures{ready: 7, published: uint64(s)})
	}
	a, b := NewRecorder("a", begin), NewRecorder("b", begin)
	got := chartOf(Cluster, 3, run(a, 0, 180, 5, sample), run(b, 0, 60, 5, sample), run(b, 115, 180, 5, sample))
	expect(t, got, shown{60, 14, 2, false}, shown{60, 7, 1, true}, shown{60, 14, 2, false})
}

func TestRecordsWaitForTheStream(t *testing.T) {
	r := NewRecorder("a", begin)
	for s := 30; s <= 60*(maxUnsaved+1); s += 30 {
		if r.Round(at(s), 1, func(observe Observer) { observe(1, 0, Figures{ready: 4}) }); s%60 == 0 {
			r.Cut(StepBytes)
			_ = r.Save(func([]byte) error { return errors.ErrUnsupported })
		}
	}
	expect(t, chartOf(1, 2, r.Unsaved([]Key{1})), shown{}, shown{60, 4, 0, false})
}

func TestManyQueuesTakeTurns(t *testing.T) {
	const queues, minutes = 50_000, 4
	if int(MaxAge/Step)*StepBytes > MaxBytes {
		t.Error("the stream does not hold the records of MaxAge")
	}
	r, all := NewRecorder("a", begin), map[Key]bool{}
	records := run(r, 0, minutes*60, 30, func(s int, observe Observer) {
		for q := Key(1); q <= queues; q++ {
			all[q] = true
			observe(q, 0, Figures{ready: q, published: uint64(s) * q})
		}
	})
	written := map[Key]bool{}
	for _, b := range records {
		if len(b) > StepBytes {
			t.Errorf("a record of %d bytes", len(b))
		}
		decode(b, all, func(_ header, s *span) {
			if written[s.key] {
				t.Fatalf("queue %d has a second turn before others had one", s.key)
			}
			written[s.key] = true
		})
	}
	if turn := math.Ceil(queues * minutes / float64(len(written))); turn > 70 {
		t.Errorf("a queue waits %v minutes for its turn", turn)
	}
	for q := Key(1); q <= queues; q += 499 {
		expect(t, chartOf(q, minutes, records, r.Unsaved([]Key{q})), slices.Repeat([]shown{{60, q, float64(q), false}}, minutes)...)
	}
}
