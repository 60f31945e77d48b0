package groups

import (
	"strings"
	"testing"
)

// TestCatchUp has publishers add a part of what is copied while that happens. Clients wait for the
// last copy, so a long one is refused.
func TestCatchUp(t *testing.T) {
	for _, c := range []struct {
		what           string
		first, percent int64
		updates        int
		refused        bool
	}{
		{"a short queue", smallUpdate, 100, 1, false},
		{"no publishers", 1 << 30, 0, 2, false},
		{"publishers half as fast as the copy", 1 << 30, 50, 11, false},
		{"as fast, with little to copy", largeUpdate, 100, 2, false},
		{"as fast, with much", largeUpdate + 1, 100, 2, true},
		{"faster", 1 << 30, 120, 2, true},
		{"hardly slower", 1 << 30, 99, maxUpdates, true},
	} {
		updates, next := 0, c.first
		err := catchUp(func() (copied int64, _ error) {
			updates++
			copied, next = next, next*c.percent/100
			return copied, nil
		})
		if updates != c.updates || (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "publishers are faster") {
			t.Errorf("%s: %d copies, then %v; want %d, refused: %v", c.what, updates, err, c.updates, c.refused)
		}
	}
	if err := catchUp(func() (int64, error) { return 0, ErrNotLed }); err != ErrNotLed {
		t.Errorf("after a copy that failed: %v, want its error", err)
	}
}
