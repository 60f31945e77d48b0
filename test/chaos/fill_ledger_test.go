//go:build linux

package chaos

import (
	"slices"
	"testing"
)

func TestLedger(t *testing.T) {
	l := newLedger()
	lost, twice, purged, inFlight := l.send("kept"), l.send("kept"), l.send("purged"), l.send("purged")
	for _, id := range []string{lost, twice, purged} {
		l.confirm(id)
	}
	_ = l.purge("purged", func() error { l.confirm(inFlight); return nil })
	l.take(twice, "kept", true)
	if got := l.missing(); !slices.Equal(got, []string{lost}) {
		t.Errorf("%v are missing, want %s", got, lost)
	}
	for i, id := range []string{inFlight, twice, purged, "unknown"} {
		if l.take(id, "any", true); len(l.broken) != i {
			t.Errorf("after the delivery of %s: %v, want %d violations", id, l.broken, i)
		}
	}
}
