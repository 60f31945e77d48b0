package testawkward

import (
	"math/bits"
	"math/rand/v2"

	"pgregory.net/rapid"

	_ "github.com/brokerd/brokerd/test/kit/testwait" // seeds rapid
)

// Source draws awkward inputs. It is not safe for concurrent use.
type Source struct {
	intN func(n int) int
}

// New returns a Source that draws from r.
func New(r *rand.Rand) Source { return Source{r.IntN} }

// Rapid returns a Source whose draws rapid repeats and shrinks.
func Rapid(t *rapid.T) Source {
	return Source{func(n int) int { return evenly(n).Draw(t, "awkward") }}
}

// evenly draws a number below n from single bits. Rapid's own ranges favour small numbers, so the
// end of a list would hardly be drawn in a short run.
func evenly(n int) *rapid.Generator[int] {
	const spare = 3 // more bits than n needs make the remainders almost equally likely
	bit := rapid.Bool()
	return rapid.Custom(func(t *rapid.T) int {
		number := 0
		for i := range bits.Len(uint(n)) + spare {
			if bit.Draw(t, "bit") {
				number |= 1 << i
			}
		}
		return number % n
	})
}

// Pick returns one of the values. All are equally likely.
func Pick[T any](s Source, values ...T) T { return values[s.intN(len(values))] }

// Around returns the sizes at which code that works in batches of a limit changes its course: each
// limit and its double, with their neighbours.
func Around(limits ...int) (sizes []int) {
	for _, limit := range limits {
		sizes = append(sizes, limit-1, limit, limit+1, 2*limit-1, 2*limit, 2*limit+1)
	}
	return sizes
}

// Size returns one of the sizes [Around] the limits.
func (s Source) Size(limits ...int) int { return Pick(s, Around(limits...)...) }

// SizeOr returns usual three times in four, and else a [Source.Size]. It adds the limits to a model
// that has sizes of its own, and keeps its cost.
func (s Source) SizeOr(usual int, limits ...int) int {
	if s.intN(4) < 3 {
		return usual
	}
	return s.Size(limits...)
}

// Restarts returns a function that a model asks after each step whether to restart now. It restarts
// in stretches: after every step, so that no state goes unstored, or after some, or never, so that
// state in memory can grow old.
func (s Source) Restarts() func() bool {
	const stretch = 6 // steps
	var left, inSix int
	return func() bool {
		if left == 0 {
			left, inSix = stretch, Pick(s, 0, 0, 0, 0, 0, 1, 2, 6)
		}
		left--
		return s.intN(6) < inSix
	}
}
