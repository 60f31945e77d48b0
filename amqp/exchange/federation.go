package exchange

import (
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/wire"
)

// ReceivedFromHeader lists the brokers that a federated message has left, the latest first.
const ReceivedFromHeader = "x-received-from"

// Arguments of an x-federation-upstream exchange.
const (
	MaxHopsArgument         = "x-max-hops"
	DownstreamNameArgument  = "x-downstream-name"
	DownstreamVHostArgument = "x-downstream-vhost"
	DownstreamIDArgument    = "x-downstream-id" // not in RabbitMQ
)

// Site is one end of a federation link.
type Site struct {
	Cluster, VHost string
	// ID tells clusters of the same name apart. It is empty for RabbitMQ.
	ID string
}

// Fields returns s as part of an entry of x-received-from or x-bound-from.
func (s Site) Fields() wire.Table {
	t := wire.Table{{Name: "cluster-name", Value: wire.String(s.Cluster)}, {Name: "vhost", Value: wire.String(s.VHost)}}
	if s.ID != "" {
		t = t.Set("cluster-id", wire.String(s.ID))
	}
	return t
}

// Trail reads the list of sites in the named field of an encoded table. It returns the length of
// the list, and whether s is in it.
func (s Site) Trail(table []byte, field string) (hops int64, visited bool) {
	list := fieldOf(table, field)
	if list.Kind != wire.KindArray {
		return 0, false
	}
	for rest := list.Data; len(rest) > 0; rest = rest[wire.ValueLen(rest):] {
		hops++
		if wire.KindOf(rest[0]) == wire.KindTable {
			visited = visited || s.is(rest[5:][:binary.BigEndian.Uint32(rest[1:])])
		}
	}
	return hops, visited
}

// is reports whether an encoded entry names s. IDs count only if both have one.
func (s Site) is(entry []byte) bool {
	if vhost := fieldOf(entry, "vhost"); vhost.Kind == 0 || string(vhost.Data) != s.VHost {
		return false
	}
	if id := fieldOf(entry, "cluster-id"); id.Kind != 0 && s.ID != "" && string(id.Data) != s.ID {
		return false
	}
	return string(fieldOf(entry, "cluster-name").Data) == s.Cluster
}

// Admits reports whether a message with these encoded headers may travel on to s.
func (s Site) Admits(headers []byte, maxHops int64) bool {
	hops, visited := s.Trail(headers, ReceivedFromHeader)
	return hops == 0 || hops < maxHops && !visited
}

// upstream is a fanout for the messages that the downstream end of a link admits.
type upstream struct {
	Table
	to      Site
	maxHops int64
}

func newUpstream(arguments []byte) Table {
	text := func(name string) string { return string(fieldOf(arguments, name).Data) }
	hops, _ := fieldOf(arguments, MaxHopsArgument).Whole()
	return &upstream{fanout{}, Site{text(DownstreamNameArgument), text(DownstreamVHostArgument), text(DownstreamIDArgument)}, hops}
}

func (t *upstream) With(b Binding) Table { return &upstream{t.Table.With(b), t.to, t.maxHops} }

func (t *upstream) Without(b Binding) Table {
	if rest := t.Table.Without(b); rest.Len() < t.Len() {
		return &upstream{rest, t.to, t.maxHops}
	}
	return t
}

func (t *upstream) Basis() Basis { return ByMessage }

func (t *upstream) Match(buf []Destination, m *Message) []Destination {
	if !t.to.Admits(m.Headers, t.maxHops) {
		return buf
	}
	return t.Table.Match(buf, m)
}

func checkMaxHops(arguments wire.Table) error {
	v, ok := arguments.Get(MaxHopsArgument)
	if !ok {
		return wire.Errorf(wire.PreconditionFailed, "Argument %s missing", MaxHopsArgument)
	}
	if !v.ByValue().IsInteger() {
		return wire.Errorf(wire.PreconditionFailed, "Argument %s must be of type long", MaxHopsArgument)
	}
	return nil
}
