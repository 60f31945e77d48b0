package routing

import (
	"github.com/brokerd/brokerd/amqp/exchange"
)

// Forecast routes a message of which at most the routing key is known. It is slow, and meant for
// previews. The caller must own the builder.
type Forecast struct {
	VHost   string
	Builder *Builder
	// Alternate returns the name of an exchange's alternate exchange, or nil.
	Alternate func(*Exchange) *string
}

// Reach is where a message can go.
type Reach struct {
	// Queues names the queues that may get it. The value is true for those that are sure to.
	Queues map[string]bool
	// OneOf means that at least one of Queues gets it, even if none is sure to.
	OneOf bool
	// AnyQueue means that it may come to the default exchange with an unknown key, and so to queues
	// that are not listed.
	AnyQueue bool
	// Tapped means that subscribers without a queue may get it.
	Tapped bool
}

// Route returns the reach of a message that is published to an exchange. A nil key stands for any
// number of unknown ones.
func (f *Forecast) Route(name string, key *string) Reach {
	type visit struct {
		exchange string
		sure     bool
	}
	reach, seen := Reach{Queues: map[string]bool{}}, map[visit]bool{}
	v := f.Builder.look(f.VHost)
	for todo := []visit{{name, true}}; len(todo) > 0; todo = todo[1:] {
		at := todo[0]
		x := v.Exchange(at.exchange)
		if x == nil || seen[at] {
			continue
		}
		seen[at] = true
		reach.AnyQueue = reach.AnyQueue || (x == v.standard && key == nil)
		reach.Tapped = reach.Tapped || x.tap != nil

		m, onlyQueues := v.foresee(x, key), true
		for _, d := range m.possible {
			sure := at.sure && m.sure[d.Identity()]
			switch d := d.(type) {
			case *Queue:
				reach.Queues[d.Def.Name] = reach.Queues[d.Def.Name] || sure
				reach.OneOf = reach.OneOf || sure
			case *exchangeNode:
				todo, onlyQueues = append(todo, visit{d.name, sure}), false
			}
		}
		reach.OneOf = reach.OneOf || (at.sure && m.some && onlyQueues)
		if m.some || x == v.standard {
			continue
		}
		if next := f.Alternate(x); next != nil {
			todo = append(todo, visit{*next, at.sure && len(m.possible) == 0 && x.tap == nil})
		}
	}
	return reach
}

// matches is what one exchange does with a message that is only partly known.
type matches struct {
	possible []exchange.Destination
	sure     map[string]bool // by identity
	some     bool            // at least one of possible matches
}

func (m *matches) add(d exchange.Destination, sure bool) {
	m.possible = append(m.possible, d)
	if sure {
		m.sure[d.Identity()], m.some = true, true
	}
}

// foresee asks the router where the key decides. Otherwise any binding may match.
func (v *VHost) foresee(x *Exchange, key *string) matches {
	m, kind := matches{sure: map[string]bool{}}, ""
	if t := exchange.TypeOf(x.Def.Type, x.Def.Arguments); t != nil {
		kind = t.Name
	}
	if key != nil && (kind == exchange.Direct || kind == exchange.Topic) {
		r := router{message: exchange.Message{Key: []byte(*key)}}
		r.match(v, x)
		for _, d := range r.matches {
			if q, ok := d.(*Queue); !ok || !q.Tapped() {
				m.add(d, true)
			}
		}
		return m
	}
	toAll := kind == exchange.Fanout || kind == exchange.RecentHistory
	toOne := kind == exchange.ConsistentHash || kind == exchange.ModulusHash || kind == exchange.Random
	for b := range x.node.out.Scan {
		m.add(b.to, toAll || (kind == exchange.Topic && b.key == "#"))
		m.some = m.some || toOne
	}
	return m
}
