package routing

import (
	"cmp"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"slices"
	"strings"
)

// Tap gives an exchange destinations that are not in the metadata. They count like bound queues. A
// Tap is immutable.
type Tap interface {
	// Match appends the destinations of m, each once. They come from NewTapped, and depend only on
	// the routing keys and the envelope.
	Match(buf []exchange.Destination, m *exchange.Message) []exchange.Destination
	// Keys visits the binding keys that would route about as the tap does. Some may repeat.
	Keys(visit func(key string, to *Queue))
}

// tappedID marks the IDs of the destinations of taps. A Builder never counts that far.
const tappedID = 1 << 63

// NewTapped returns a destination for a Tap. id is unique among these. Only h.Publish is called.
func NewTapped(id uint64, vhost, name string, h queue.Handle) *Queue {
	return &Queue{Def: &meta.Queue{VHost: vhost, Name: name}, Handle: h, id: id | tappedID, local: true}
}

// Tapped reports whether q comes from NewTapped. It then stores nothing, refuses nothing, and
// cannot be found by name or ID.
func (q *Queue) Tapped() bool { return q.id&tappedID != 0 }

// SetTap replaces the tap of an exchange, if that exists. t may be nil.
func (b *Builder) SetTap(vhost, name string, t Tap) {
	if v := b.look(vhost); v != nil && name != "" && v.Exchange(name) != nil {
		b.exchange(b.vhost(vhost), name).tap = t
	}
}

// Tap returns the tap of an exchange, or nil. v may be nil. Equal taps have the same keys.
func (v *VHost) Tap(exchange string) Tap {
	if v == nil || v.Exchange(exchange) == nil {
		return nil
	}
	return v.Exchange(exchange).tap
}

// TapBindings describes the tap of x as bindings, sorted by destination and key.
func (x *Exchange) TapBindings() (list []*meta.Binding) {
	if x.tap == nil {
		return nil
	}
	x.tap.Keys(func(key string, to *Queue) {
		list = append(list, &meta.Binding{VHost: x.Def.VHost, Source: x.Def.Name, Destination: to.Def.Name, DestinationKind: meta.ToQueue, RoutingKey: key})
	})
	order := func(a, b *meta.Binding) int {
		return cmp.Or(strings.Compare(a.Destination, b.Destination), strings.Compare(a.RoutingKey, b.RoutingKey))
	}
	slices.SortFunc(list, order)
	return slices.CompactFunc(list, func(a, b *meta.Binding) bool { return order(a, b) == 0 })
}
