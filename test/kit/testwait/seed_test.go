package testwait

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestRapidRepeatsItself(t *testing.T) {
	var drawn [2][]int
	for i := range drawn {
		rapid.Check(t, func(t *rapid.T) { drawn[i] = append(drawn[i], rapid.Int().Draw(t, "n")) })
	}
	if !slices.Equal(drawn[0], drawn[1]) {
		t.Errorf("two checks drew %v and %v", drawn[0], drawn[1])
	}
}

func TestSeedVariesOnlyOnRequest(t *testing.T) {
	for _, vary := range []bool{false, true} {
		if a, b := chooseSeed("", vary), chooseSeed("", vary); (a != b) != vary {
			t.Errorf("vary %v: got the seeds %d and %d", vary, a, b)
		}
		if got := chooseSeed("7", vary); got != 7 {
			t.Errorf("vary %v: got the seed %d, want the given 7", vary, got)
		}
	}
}
