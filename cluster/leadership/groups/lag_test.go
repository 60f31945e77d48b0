package groups

import (
	"testing"
	"time"
)

// TestLag has a leader whose log grows by 10 entries a second, from the epoch 100 on.
func TestLag(t *testing.T) {
	t.Parallel()
	var l lags
	began := time.Unix(1000, 0)
	at := func(seconds float64) time.Time { return began.Add(time.Duration(seconds * float64(time.Second))) }
	l.begin(100, at(0))
	for i := range uint64(21) {
		l.note(at(float64(i)), 100+10*i)
	}
	l.hear("level", at(20), 300, 300)
	l.hear("close", at(20.05), 298, 300)
	l.hear("behind", at(20), 215, 300)
	l.hear("silent", at(15), 245, 250)
	for _, c := range []struct {
		node      string
		reachable bool
		now       float64
		want      Lag
		known     bool
		caughtUp  bool
	}{
		{"level", true, 20, Lag{}, true, true},
		{"close", true, 20.1, Lag{2, 50 * time.Millisecond}, true, true},
		{"behind", true, 20, Lag{85, 8 * time.Second}, true, false},
		{"silent", false, 20, Lag{55, 5 * time.Second}, true, false},
		{"never heard", false, 20, Lag{201, 20 * time.Second}, true, false},
		{"older version", true, 20, Lag{}, false, true},
	} {
		if got, known := l.of(c.node, at(c.now), 300, c.reachable); got != c.want || known != c.known || got.CaughtUp() != c.caughtUp {
			t.Errorf("%s: %+v, known %v, caught up %v", c.node, got, known, got.CaughtUp())
		}
	}
	l.begin(100, at(21))
	if len(l.reports) != 4 {
		t.Error("the same epoch began anew")
	}
	l.begin(400, at(21))
	if _, known := l.of("level", at(21), 400, true); known || len(l.marks) != 1 {
		t.Error("a new epoch knows what was before")
	}
}

// TestLagForLong has more marks than are kept: a long lag is not made short, and a short one stays
// exact.
func TestLagForLong(t *testing.T) {
	t.Parallel()
	var l lags
	began := time.Unix(1000, 0)
	l.begin(1, began)
	const last = 100 * maxMarks
	for i := range uint64(last) {
		l.note(began.Add(time.Duration(i)*time.Second), i+1)
	}
	if len(l.marks) > maxMarks {
		t.Errorf("%d marks", len(l.marks))
	}
	now := began.Add((last - 1) * time.Second)
	for _, has := range []uint64{0, 100, last / 2, last - 100, last - 5} {
		want := time.Duration(last-1-has) * time.Second
		if got := l.behind(now, has, last); got.Entries != last-has || got.Time > want || got.Time < want-want/markShare*2 {
			t.Errorf("with %d entries: %+v, want about %v", has, got, want)
		}
	}
}
