package few

import (
	"maps"
	"math/rand/v2"
	"testing"
)

// A Map does what a Go map does, while it grows beyond the list and shrinks to nothing, again and
// again.
func TestMapAsBuiltin(t *testing.T) {
	const keys = 2 * maxListed
	rnd := rand.New(rand.NewPCG(1, 2))
	var m Map[int, int]
	want := map[int]int{}
	outgrown, emptied := 0, 0
	for step := 1; step <= 20_000; step++ {
		clone, cloned := m.Clone(), maps.Clone(want)
		key, growing := rnd.IntN(keys), step/200%2 == 0
		if growing && rnd.IntN(4) > 0 {
			m.Set(key, step)
			want[key] = step
		} else {
			m.Delete(key)
			delete(want, key)
		}
		if got := maps.Collect(m.All()); !maps.Equal(got, want) || m.Len() != len(want) {
			t.Fatalf("step %d: %d entries %v, want %v", step, m.Len(), got, want)
		}
		for key := range keys {
			if got := m.Get(key); got != want[key] {
				t.Fatalf("step %d: Get(%d) = %d, want %d", step, key, got, want[key])
			}
		}
		if got := maps.Collect(clone.All()); !maps.Equal(got, cloned) {
			t.Fatalf("step %d: the clone has changed to %v, was %v", step, got, cloned)
		}
		switch {
		case len(want) > maxListed && len(cloned) == maxListed:
			outgrown++
		case len(want) == 0 && len(cloned) > 0:
			emptied++
			if m.list != nil || m.many != nil {
				t.Fatalf("step %d: the empty map keeps memory", step)
			}
		}
	}
	if outgrown < 10 || emptied < 10 {
		t.Errorf("the list was outgrown %d times and the map emptied %d times, want 10 of each", outgrown, emptied)
	}
}

func TestAllStops(t *testing.T) {
	for _, n := range []int{2, maxListed + 2} {
		var m Map[int, int]
		for key := range n {
			m.Set(key, key)
		}
		calls := 0
		m.All()(func(int, int) bool { calls++; return false })
		if calls != 1 {
			t.Errorf("%d entries: %d calls, want 1", n, calls)
		}
	}
}
