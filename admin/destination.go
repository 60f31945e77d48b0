package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// destination says where an operator sends a message of the queue from. If no other field is set,
// that is the queue which dead-lettered it.
type destination struct {
	from             string
	queue            string
	exchange         *string
	originalExchange bool // that of its oldest death
}

// deathHeaders are added by dead-lettering, and removed by a redrive.
var deathHeaders = []string{"x-death", "x-first-death-exchange", "x-first-death-queue", "x-first-death-reason",
	"x-last-death-exchange", "x-last-death-queue", "x-last-death-reason"}

// countHeaders are the same for a queue with queue.Settings.CountsApart, which always adds the first.
var countHeaders = []string{"x-acquired-count", "x-delivery-count"}

var errNoLetter = errors.New("it is not a dead letter: no x-death header says where it came from")

// address returns the message to publish for rec.
func (d destination) address(rec *block.Record) (m frontend.Message, _ error) {
	p, err := wire.ParseProperties(rec.Properties)
	if err != nil {
		return m, fmt.Errorf("damaged: %w", err)
	}
	m = frontend.Message{Exchange: string(rec.Exchange), RoutingKey: string(rec.RoutingKey), Envelope: rec.Envelope, Body: rec.Body, Resent: true}
	switch deaths := fieldOf(p.Headers, "x-death").Array; {
	case d.queue != "":
		m.Queue = d.queue
	case d.exchange != nil:
		m.Exchange = *d.exchange
	case len(deaths) == 0:
		return m, errNoLetter
	default:
		death := deaths[len(deaths)-1].Table
		if !d.originalExchange {
			death = d.failure(deaths)
			if m.Queue = fieldOf(death, "queue").Str; m.Queue == "" {
				return m, errNoLetter
			}
		}
		m.Exchange = fieldOf(death, "exchange").Str
		if keys := fieldOf(death, "routing-keys").Array; len(keys) > 0 {
			m.RoutingKey = keys[0].Str
		}
	}
	if d.queue == "" { // a moved dead letter can still be redriven
		if _, counted := p.Headers.Get(countHeaders[0]); counted {
			p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return slices.Contains(countHeaders, f.Name) })
		}
		p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return slices.Contains(deathHeaders, f.Name) })
	}
	if len(p.Headers) == 0 {
		p.Clear(wire.FlagHeaders)
	}
	p.Clear(wire.FlagUserID) // do not impersonate the original publisher
	m.Properties = p.Append(nil)
	return m, nil
}

// failure picks the death in the queue whose consumers have yet to process the message: the latest
// in another queue. Expiry counts last, because queues that only delay messages work by it.
func (d destination) failure(deaths []wire.Value) wire.Table {
	rank := func(death wire.Value) int {
		switch {
		case fieldOf(death.Table, "queue").Str == d.from:
			return 2
		case fieldOf(death.Table, "reason").Str == deadletter.Expired.String():
			return 1
		}
		return 0
	}
	return slices.MinFunc(deaths, func(a, b wire.Value) int { return cmp.Compare(rank(a), rank(b)) }).Table
}

func fieldOf(t wire.Table, name string) wire.Value {
	v, _ := t.Get(name)
	return v
}
