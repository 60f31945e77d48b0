package definitions

import (
	"slices"
	"strconv"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

type exchange struct {
	origin
	meta.Exchange
}

// exportedExchange returns x with arguments that give its stores the copies that they have now.
func exportedExchange(s *meta.State, x *meta.Exchange) *exchange {
	out := &exchange{Exchange: *x}
	if stores := s.Stores(x); len(stores) > 0 {
		args := table(x.Arguments)
		byDefault := stores[0].Role() == meta.RoleDelay && upgrade.ReplicatedDelays.In(s)
		if _, typed := args.Get(queueType); typed || (stores[0].Group != 0 && !byDefault) {
			out.Arguments = args.Set(queueType, wire.String(stores[0].StorageType())).Encode()
		}
	}
	return out
}

func (x *exchange) kind() Kind    { return Exchanges }
func (x *exchange) in() string    { return x.VHost }
func (x *exchange) id() string    { return join(x.VHost, x.Name) }
func (x *exchange) label() string { return x.Name }

// fields leave out the type of the stores: an exchange is the same one after a conversion.
func (x *exchange) fields() []Field {
	args := slices.DeleteFunc(table(x.Arguments), func(f wire.Field) bool { return f.Name == queueType })
	return []Field{
		{"type", quoted(x.Type)},
		{"durable", strconv.FormatBool(x.Durable)},
		{"auto_delete", strconv.FormatBool(x.AutoDelete)},
		{"internal", strconv.FormatBool(x.Internal)},
		{"arguments", string(appendTable(nil, declared(args), true))},
	}
}

func (x *exchange) appendJSON(b []byte, withVHost bool) []byte {
	w := startObject(b)
	w.text("name", x.Name)
	if withVHost {
		w.text("vhost", x.VHost)
	}
	w.text("type", x.Type)
	w.flag("durable", x.Durable)
	w.flag("auto_delete", x.AutoDelete)
	w.flag("internal", x.Internal)
	w.raw("arguments", appendTable(nil, declared(table(x.Arguments)), false))
	return w.end()
}

func (x *exchange) spec() *cluster.ExchangeSpec {
	return &cluster.ExchangeSpec{Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal,
		Arguments: table(x.Arguments)}
}

// table decodes stored arguments. Damaged ones count as none.
func table(content []byte) wire.Table {
	t, _ := wire.ParseTable(content)
	return t
}

type queue struct {
	origin
	meta.Queue
	typed bool // the file names the type; otherwise the existing or the default type applies
}

func (q *queue) kind() Kind    { return Queues }
func (q *queue) in() string    { return q.VHost }
func (q *queue) id() string    { return join(q.VHost, q.Name) }
func (q *queue) label() string { return q.Name }

// The argument that holds a queue's type, and its default.
const (
	queueType = "x-queue-type"
	classic   = meta.TypeClassic
)

// arguments returns arguments for the queue's current type, which a conversion may have changed.
func (q *queue) arguments() wire.Table { return cluster.ArgumentsOfType(q.Type, table(q.Arguments)) }

func (q *queue) fields() []Field {
	args := slices.Clone(q.arguments())
	if v, ok := args.Get(queueType); !ok || v.Str == "" {
		args = args.Set(queueType, wire.String(classic))
	}
	return []Field{
		{"durable", strconv.FormatBool(q.Durable)},
		{"auto_delete", strconv.FormatBool(q.AutoDelete)},
		{"exclusive", strconv.FormatBool(q.Exclusive)},
		{"arguments", string(appendTable(nil, declared(args), true))},
	}
}

func (q *queue) appendJSON(b []byte, withVHost bool) []byte {
	w := startObject(b)
	w.text("name", q.Name)
	if withVHost {
		w.text("vhost", q.VHost)
	}
	w.text("type", q.Type)
	w.flag("durable", q.Durable)
	w.flag("auto_delete", q.AutoDelete)
	w.raw("arguments", appendTable(nil, declared(q.arguments()), false))
	return w.end()
}

func (q *queue) spec() *cluster.QueueSpec {
	return &cluster.QueueSpec{Name: q.Name, Durable: q.Durable, AutoDelete: q.AutoDelete, Arguments: table(q.Arguments),
		Classic: q.typed && q.Type == classic}
}

type binding struct {
	origin
	meta.Binding
}

func (b *binding) kind() Kind { return Bindings }
func (b *binding) in() string { return b.VHost }
func (b *binding) id() string {
	return join(b.VHost, b.Source, b.destinationType(), b.Destination, b.RoutingKey, string(argumentsJSON(b.Arguments, true)))
}

func (b *binding) label() string {
	s := b.Source + " -> " + b.destinationType() + " " + b.Destination + ", key " + quoted(b.RoutingKey)
	if len(b.Arguments) > 0 {
		s += ", arguments " + string(argumentsJSON(b.Arguments, false))
	}
	return s
}

// fields is empty, because every field of a binding is part of its ID.
func (b *binding) fields() []Field { return nil }

func (b *binding) destinationType() string {
	if b.DestinationKind == meta.ToExchange {
		return "exchange"
	}
	return "queue"
}

func (b *binding) appendJSON(to []byte, withVHost bool) []byte {
	w := startObject(to)
	w.text("source", b.Source)
	if withVHost {
		w.text("vhost", b.VHost)
	}
	w.text("destination", b.Destination)
	w.text("destination_type", b.destinationType())
	w.text("routing_key", b.RoutingKey)
	w.raw("arguments", argumentsJSON(b.Arguments, false))
	return w.end()
}

func (b *binding) spec() *cluster.BindingSpec {
	return &cluster.BindingSpec{Source: b.Source, Destination: b.Destination, RoutingKey: b.RoutingKey, Arguments: table(b.Arguments)}
}
