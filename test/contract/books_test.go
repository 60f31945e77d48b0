package contract

import (
	"testing"
	"time"
)

func TestAuditBooks(t *testing.T) {
	restarted := func(at time.Duration) func(*Books) {
		return func(b *Books) { b.Entered, b.Left, b.Takeovers = 0, nil, []time.Duration{at} }
	}
	for name, c := range map[string]struct {
		change func(*Books)
		ok     bool
	}{
		"right":               {func(*Books) {}, true},
		"crash before stored": {restarted(time.Second), true},
		"forgotten later":     {restarted(time.Minute), false},
		"unbalanced":          {func(b *Books) { b.Present++ }, false},
		"counted twice":       {func(b *Books) { b.Entered++; b.Present++ }, false},
		"loss not listed":     {func(b *Books) { b.Lost = nil }, false},
		"stray not listed":    {func(b *Books) { b.Unroutable = 0 }, false},
		"dead letter missing": {func(b *Books) { b.Left["dead-lettered"], b.Left["consumed"] = 0, 1 }, false},
		"wrong reason": {func(b *Books) {
			b.Lost, b.Left["rejected"], b.Left["expired"] = map[string]uint64{"expired": 1}, 0, 1
		}, false},
	} {
		q := &Queue{Letters: []*Delivery{{ID: "a"}}, Publishes: []*Publish{{Message: Message{Stray: true}, Outcome: Confirmed, By: &Connection{Protocol: AMQP091}}}}
		b := Books{Entered: 2, Left: map[string]uint64{"dead-lettered": 1, "rejected": 1}, Lost: map[string]uint64{"rejected": 1}, Unroutable: 1, Entries: []time.Duration{0, 0}}
		c.change(&b)
		if err := new(History).AuditBooks(q, b); (err == nil) != c.ok {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
