package cluster

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// A redeclare must match the existing exchange (docs/behaviour.md 3.3) or queue (5.6). Unknown
// arguments are not compared. The former arguments of an altered object match too, each set as a
// whole.

// alternateExchange is the argument that names where an exchange sends what it cannot route.
const alternateExchange = "alternate-exchange"

// checkExchangeEquivalence compares the declare s with the exchange that exists. former is as for
// matchAny.
func checkExchangeEquivalence(x *meta.Exchange, s *ExchangeSpec) (former int, _ error) {
	r := resource{kindExchange, x.Name, x.VHost}
	if x.Type != s.Type {
		return present, errInequivalent("type", r, "'"+s.Type+"'", "'"+x.Type+"'")
	}
	if err := cmp.Or(compareFlag("durable", r, s.Durable, x.Durable),
		compareFlag("auto_delete", r, s.AutoDelete, x.AutoDelete),
		compareFlag("internal", r, s.Internal, x.Internal)); err != nil {
		return present, err
	}
	return matchAny(r, x.Arguments, x.Former, func(stored wire.Table) error { return compareExchangeArguments(x, s, stored) })
}

// present stands for the present arguments, in place of an index of former ones.
const present = -1

// matchAny returns which arguments of r compare accepts. If it accepts none, the error is that for the
// present ones.
func matchAny(r resource, arguments []byte, former [][]byte, compare func(stored wire.Table) error) (index int, _ error) {
	mismatch := func(encoded []byte) error {
		stored, err := storedArguments(encoded, r)
		if err != nil {
			return err
		}
		return compare(stored)
	}
	err := mismatch(arguments)
	if err == nil {
		return present, nil
	}
	if i := slices.IndexFunc(former, func(f []byte) bool { return mismatch(f) == nil }); i >= 0 {
		return i, nil
	}
	return present, err
}

func compareExchangeArguments(x *meta.Exchange, s *ExchangeSpec, current wire.Table) error {
	r := resource{kindExchange, x.Name, x.VHost}
	if name := typeArguments[x.Type]; name != "" {
		if err := compareArgument(name, r, s.Arguments, current); err != nil {
			return err
		}
	}
	if err := compareArgument(alternateExchange, r, s.Arguments, current); err != nil {
		return err
	}
	for _, a := range policy.ExchangeArguments {
		if err := compareArgument(a.Name, r, s.Arguments, current); err != nil {
			return err
		}
	}
	return nil
}

// typeArguments names, by exchange type, a further argument that a redeclare must repeat.
var typeArguments = map[string]string{exchange.Delayed: exchange.DelayedTypeArgument, exchange.Upstream: exchange.MaxHopsArgument}

// checkQueueEquivalence compares the declare s, from the connection that owner names, with the
// queue that exists. former is as for matchAny.
func checkQueueEquivalence(q *meta.Queue, s *QueueSpec, owner connection) (former int, _ error) {
	r := resource{kindQueue, q.Name, q.VHost}
	if q.Exclusive != s.Exclusive || q.Exclusive && !owner.owns(q) {
		return present, errLocked(r)
	}
	if err := cmp.Or(compareFlag("durable", r, s.Durable && !s.Exclusive, q.Durable),
		compareFlag("auto_delete", r, s.AutoDelete, q.AutoDelete)); err != nil {
		return present, err
	}
	return matchAny(r, q.Arguments, q.Former, func(stored wire.Table) error { return compareQueueArguments(q, s, stored) })
}

func compareQueueArguments(q *meta.Queue, s *QueueSpec, current wire.Table) error {
	r := resource{kindQueue, q.Name, q.VHost}
	if len(current) == 0 && len(s.Arguments) == 0 {
		return nil
	}
	_, named := s.Arguments.Get(argQueueType)
	// otherwise any type matches: the client may not know the default or an operator's choice
	named = named || s.Classic
	received := withQueueType(s.Arguments)
	current = withQueueType(current)
	for _, a := range policy.QueueArguments {
		if a.AppliesTo(q.Type) && a.Name != argConsumerTimeout {
			if a.Name == argQueueType && (!named || declaredType(received) == q.Type || q.Returns() > 0) {
				continue // the queue may have been converted since its declaration
			}
			// A wrong value is from a release that did not know the argument, and has no effect.
			if err := compareArgument(a.Name, r, received, current); err != nil && a.Check(current) == "" {
				return err
			}
		}
	}
	return nil
}

// withQueueType returns t with its queue type spelt out: none means classic.
func withQueueType(t wire.Table) wire.Table {
	if _, ok := t.Get(argQueueType); ok {
		return t
	}
	return append(t[:len(t):len(t)], wire.Field{Name: argQueueType, Value: wire.String(typeClassic)})
}

func compareFlag(field string, r resource, received, current bool) error {
	if received == current {
		return nil
	}
	return errInequivalent(field, r, "'"+strconv.FormatBool(received)+"'", "'"+strconv.FormatBool(current)+"'")
}

// compareArgument compares one argument of a redeclare with the stored one. An integer matches a
// stored double of the same value. The reverse is refused, as in RabbitMQ, unless the stored value
// is a long: exporting and importing definitions turns whole doubles into longs. The error shows
// the value's type only if one side lacks the argument.
func compareArgument(key string, r resource, received, current wire.Table) error {
	n, hasNew := received.Get(key)
	c, hasCurrent := current.Get(key)
	switch {
	case !hasNew && !hasCurrent:
		return nil
	case hasNew && hasCurrent:
		if n.Equal(c) || n.Equal(c.ByValue()) || c.Kind == wire.KindInt64 && n.ByValue().Equal(c) {
			return nil
		}
		return errInequivalent(key, r, "'"+plainTerm(n)+"'", "'"+plainTerm(c)+"'")
	case hasNew:
		return errInequivalent(key, r, valueOfType(n), "none")
	default:
		return errInequivalent(key, r, "none", valueOfType(c))
	}
}

func valueOfType(v wire.Value) string {
	return "the value '" + plainTerm(v) + "' of type '" + v.Kind.String() + "'"
}

// storedArguments decodes the arguments of an entity in the metadata.
func storedArguments(b []byte, r resource) (wire.Table, error) {
	if len(b) == 0 {
		return nil, nil
	}
	t, err := wire.ParseTable(b)
	if err != nil {
		return nil, wire.Errorf(wire.InternalError, "arguments of %s are damaged", r)
	}
	return t, nil
}

// plainTerm is like wire.ErlangTerm, but leaves strings unquoted.
func plainTerm(v wire.Value) string {
	if v.Kind == wire.KindString || v.Kind == wire.KindBinary {
		return v.Str
	}
	return wire.ErlangTerm(v)
}
