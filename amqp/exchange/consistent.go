package exchange

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire"
)

// consistent routes to one destination by a hash of the message. A binding's key is its weight,
// which sets its share of the hash values. Adding or removing a destination changes the route only
// for that destination's messages.
//
// It uses weighted rendezvous hashing: each destination derives a score from the hash and its
// identity, and the best score wins. The result depends only on the set of bindings. Jump hashing
// would need the order in which they were added, which a node restored from a snapshot does not
// know.
type consistent struct {
	on hashOn
	pool
	// classes groups the destinations by ascending weight. The first Match builds it, see
	// oneOf.choices.
	classes atomic.Pointer[[]class]
}

// class is all destinations of one weight.
type class struct {
	weight     float64
	candidates []candidate
}

type candidate struct {
	seed uint64
	to   Destination
}

// maxWeight bounds the key of a binding.
const maxWeight = 10_000

func newConsistent(arguments []byte) Table { return &consistent{on: readHashOn(arguments)} }

func (t *consistent) With(b Binding) Table {
	return &consistent{on: t.on, pool: t.with(b.To, bindingWeight(b.Key))}
}

func (t *consistent) Without(b Binding) Table {
	p, ok := t.without(b.To.ID(), bindingWeight(b.Key))
	if !ok {
		return t
	}
	return &consistent{on: t.on, pool: p}
}

func (t *consistent) Basis() Basis {
	if t.on.source == sourceKey {
		return ByKeys
	}
	return ByMessage
}

func (t *consistent) Match(buf []Destination, m *Message) []Destination {
	classes := t.classes.Load()
	if classes == nil {
		classes = t.classify()
		t.classes.Store(classes)
	}
	if len(*classes) == 0 {
		return buf
	}
	h := t.on.hash(m)
	if len(*classes) == 1 {
		best, _ := (*classes)[0].best(h)
		return append(buf, best.to)
	}
	// For a uniform draw in (0, 1), -ln(draw)/weight is exponentially distributed with rate weight,
	// so the minimum falls to each destination in proportion to its weight. Within a class, the
	// largest draw gives the minimum.
	var first *candidate
	var at float64
	for i := range *classes {
		c := &(*classes)[i]
		best, draw := c.best(h)
		// 53 bits are exact, and the half keeps away from 0 and 1.
		time := -math.Log((float64(draw>>11)+0.5)/(1<<53)) / c.weight
		if first == nil || time < at {
			first, at = best, time
		}
	}
	return append(buf, first.to)
}

// best returns the candidate with the largest draw.
func (c *class) best(h uint64) (best *candidate, draw uint64) {
	best = &c.candidates[0]
	draw = scramble(h ^ best.seed)
	for i := 1; i < len(c.candidates); i++ {
		if d := scramble(h ^ c.candidates[i].seed); d > draw {
			best, draw = &c.candidates[i], d
		}
	}
	return best, draw
}

// classify builds the classes. A destination with several bindings gets the smallest weight,
// because nodes agree on that but not on which binding came first.
func (t *consistent) classify() *[]class {
	members := t.sorted()
	slices.SortStableFunc(members, func(a, b *member) int { return a.weights[0] - b.weights[0] })
	var classes []class
	for _, m := range members {
		weight := float64(m.weights[0])
		if n := len(classes); n == 0 || classes[n-1].weight != weight {
			classes = append(classes, class{weight: weight})
		}
		c := &classes[len(classes)-1]
		seed := scramble(hashBytes(hashStart, []byte(m.to.Identity())))
		c.candidates = append(c.candidates, candidate{seed, m.to})
	}
	return &classes
}

// bindingWeight parses a binding key. Numbers out of range are clamped, and other keys count as 1.
func bindingWeight(key string) int {
	n, err := strconv.ParseInt(key, 10, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 1
	}
	return int(min(max(n, 1), maxWeight))
}

// checkWeight accepts keys that are a weight.
func checkWeight(key string, _ wire.Table) error {
	n, err := strconv.ParseInt(key, 10, 64) // out of range, n is the nearest number
	switch {
	case err != nil && !errors.Is(err, strconv.ErrRange):
		return wire.Errorf(wire.PreconditionFailed, "The binding key must be an integer: %s", wire.ErlangBytes([]byte(key)))
	case n < 1:
		return wire.Errorf(wire.PreconditionFailed, "The binding key must be greater than 0")
	case n > maxWeight:
		return wire.Errorf(wire.PreconditionFailed, "The binding key must not exceed %d", maxWeight)
	}
	return nil
}
