package admin

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

func TestSelectionKeepsTheFirst(t *testing.T) {
	t.Parallel()
	all := rand.New(rand.NewPCG(1, 2)).Perm(100)
	for _, descending := range []bool{false, true} {
		want := slices.Sorted(slices.Values(all))
		if descending {
			slices.Reverse(want)
		}
		for _, most := range []int{1, 7, 50, 100, 101} {
			top := selection[int]{most: most, descending: descending}
			for place, n := range all {
				top.offer(ranked[int]{number: float64(n), place: place, item: n})
			}
			if got, next := top.items(strconv.Itoa, false); !slices.Equal(got, want[:min(most, len(want))]) || (next != "") != (most < len(all)) {
				t.Errorf("the first %d, descending %v: got %v", most, descending, got)
			}
		}
	}
}
