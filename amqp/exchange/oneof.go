package exchange

import (
	"math/rand/v2"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire"
)

// oneOf routes to one destination, which it chooses among all bindings alike: a destination that is
// bound twice is chosen twice as often. Keys and arguments of bindings do not matter.
type oneOf struct {
	strategy *strategy
	pool
	// choices holds the sorted destinations of all bindings. The first Match builds it, so that a
	// series of changes is cheap. Concurrent builders produce equal lists, and each publishes only
	// a complete one.
	choices atomic.Pointer[[]Destination]
}

// strategy is a way to choose a destination.
type strategy struct {
	basis Basis
	local bool // among local destinations only
	// pick returns a number in [0, n), for n > 0.
	pick func(m *Message, n int) int
}

var (
	byModulus     = &strategy{basis: ByKeys, pick: func(m *Message, n int) int { return int(hashKeys(m) % uint64(n)) }}
	byChance      = &strategy{basis: ByChance, pick: func(_ *Message, n int) int { return rand.IntN(n) }}
	byLocalChance = &strategy{basis: ByChance, pick: byChance.pick, local: true}
)

func (t *oneOf) With(b Binding) Table { return &oneOf{strategy: t.strategy, pool: t.with(b.To, 0)} }

func (t *oneOf) Without(b Binding) Table {
	p, ok := t.without(b.To.ID(), 0)
	if !ok {
		return t
	}
	return &oneOf{strategy: t.strategy, pool: p}
}

func (t *oneOf) Basis() Basis { return t.strategy.basis }

func (t *oneOf) Match(buf []Destination, m *Message) []Destination {
	choices := t.choices.Load()
	if choices == nil {
		choices = t.list(t.strategy.local)
		t.choices.Store(choices)
	}
	if len(*choices) == 0 && m.Anywhere {
		choices = t.list(false)
	}
	switch n := len(*choices); n {
	case 0:
		return buf
	case 1:
		return append(buf, (*choices)[0])
	default:
		return append(buf, (*choices)[t.strategy.pick(m, n)])
	}
}

func (t *oneOf) list(local bool) *[]Destination {
	choices := make([]Destination, 0, t.n)
	for _, m := range t.sorted() {
		if local && !m.to.Local() {
			continue
		}
		for range m.weights {
			choices = append(choices, m.to)
		}
	}
	return &choices
}

// checkNoKey refuses all binding keys but the empty one.
func checkNoKey(key string, _ wire.Table) error {
	if key == "" {
		return nil
	}
	return wire.Errorf(wire.PreconditionFailed, "Non empty binding '%s' key not permitted", key)
}

// checkClassic accepts only classic queues. As in RabbitMQ, an exchange is reported as a missing
// destination, and a queue type by its Erlang module name.
func checkClassic(queueType string) error {
	switch queueType {
	case "classic":
		return nil
	case "":
		return wire.Errorf(wire.PreconditionFailed, "Destination not found")
	}
	return wire.Errorf(wire.PreconditionFailed, "Queue type rabbit_%s_queue not valid for this exchange type", queueType)
}
