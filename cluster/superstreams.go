package cluster

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// A super stream is a direct exchange whose bindings lead to streams, its partitions. It has no
// entity in the metadata, so clients and definitions can also build one from its parts.

const (
	argSuperStream    = "x-super-stream"           // marks the exchange
	argPartitionOrder = "x-stream-partition-order" // of a binding
)

// MaxPartitions bounds the partitions that CreateSuperStream accepts.
const MaxPartitions = 1000

// Partition is a stream of a super stream, and the routing key that leads to it.
type Partition struct{ Stream, Key string }

// CreateSuperStream creates a super stream. args apply to each partition; unless they have a leader
// locator, the nodes lead the partitions in turn. If the exchange or one of the queues exists, it
// returns false and changes nothing. After an error it deletes what it has created. Errors are
// those of CreateStream.
func (a *Access) CreateSuperStream(name string, partitions []Partition, args wire.Table) (created bool, err error) {
	r := resource{kindExchange, CleanName(name), a.vhost}
	if err := a.checkSuperStream(r, partitions, args); err != nil {
		return false, err
	}
	s := a.broker.State()
	if slices.ContainsFunc(partitions, func(p Partition) bool { return s.Queue(a.vhost, CleanName(p.Stream)) != nil }) {
		return false, nil
	}
	// Of several concurrent calls, the one that creates the exchange continues.
	done, err := a.reserveExchange(r)
	if err != nil {
		return false, err
	}
	defer done()
	result, err := a.propose(meta.DeclareExchange{Exchange: a.newExchange(&ExchangeSpec{Name: r.name, Type: exchange.Direct,
		Durable: true, Arguments: wire.Table{{Name: argSuperStream, Value: wire.Bool(true)}}})})
	if err != nil || !result.Created {
		return false, clientError(err, r)
	}
	made, err := a.addPartitions(r.name, partitions, args)
	if err == nil && made == len(partitions) {
		return true, nil
	}
	if err := a.deleteSuperStream(r.name, partitions[:made]); err != nil {
		a.broker.log.Warn("an incomplete super stream could not be deleted", "vhost", a.vhost, "exchange", r.name, "error", err)
	}
	return false, err
}

// checkSuperStream checks the names, arguments and permissions for a new super stream.
func (a *Access) checkSuperStream(r resource, partitions []Partition, args wire.Table) error {
	if len(partitions) == 0 || len(partitions) > MaxPartitions {
		return errPrecondition("a super stream needs 1 to %d partitions, not %d", MaxPartitions, len(partitions))
	}
	if err := cmp.Or(a.checkCreatable(r), a.check(auth.Read, r)); err != nil {
		return err
	}
	seen := make(map[string]bool, len(partitions))
	for _, p := range partitions {
		s := streamSpec(p.Stream, args)
		q := resource{kindQueue, s.Name, a.vhost}
		switch err := cmp.Or(a.checkCreatable(q), a.check(auth.Write, q), a.checkNewQueue(q, &s)); {
		case err != nil:
			return err
		case seen[q.name]:
			return errPrecondition("%s is listed twice as a partition", q)
		case len(p.Key) > maxName:
			return errPrecondition("the binding key of %s is longer than %d bytes", q, maxName)
		}
		seen[q.name] = true
	}
	return nil
}

// addPartitions creates and binds streams, and returns how many it has created. It stops at a
// stream that exists.
func (a *Access) addPartitions(name string, partitions []Partition, args wire.Table) (made int, err error) {
	_, located := args.Get(argLocator)
	turn := 1 + rand.IntN(MaxPartitions)
	for i, p := range partitions {
		s := streamSpec(p.Stream, args)
		if !located {
			s.Turn = turn + i
		}
		if created, err := a.createStream(s); !created {
			return i, err
		}
		order := wire.Table{{Name: argPartitionOrder, Value: wire.Int64(int64(i))}}
		if err := a.BindQueue(BindingSpec{Source: name, Destination: p.Stream, RoutingKey: p.Key, Arguments: order}); err != nil {
			return i + 1, err
		}
	}
	return len(partitions), nil
}

// DeleteSuperStream deletes an exchange and the streams that are bound to it. It deletes nothing
// unless the user may delete all of them. Errors: 403, 404, 541.
func (a *Access) DeleteSuperStream(name string) error {
	r := resource{kindExchange, CleanName(name), a.vhost}
	if reserved(r.name) {
		return errReserved(r)
	}
	if err := a.check(auth.Configure, r); err != nil {
		return err
	}
	if err := a.catchUpToDelete(r); err != nil {
		return err
	}
	partitions, err := a.Partitions(r.name)
	for _, p := range partitions {
		err = cmp.Or(err, a.CheckStream(p.Stream, auth.Configure))
	}
	if err != nil {
		return err
	}
	return a.deleteSuperStream(r.name, partitions)
}

// deleteSuperStream deletes the exchange last, so that another call finds what an error has left.
func (a *Access) deleteSuperStream(name string, partitions []Partition) error {
	for _, p := range partitions {
		if _, err := a.DeleteQueue(p.Stream, false, false); err != nil {
			return err
		}
	}
	return a.DeleteExchange(name, false)
}

// Partitions returns the partitions of a super stream, sorted by x-stream-partition-order. Those
// without it come last, by name. Clients hash over this list, so it is the same on all nodes.
// Errors: 404, 541.
func (a *Access) Partitions(name string) ([]Partition, error) {
	if err := a.FindExchange(name); err != nil {
		return nil, err
	}
	s := a.broker.State()
	var list []Partition
	orders := map[Partition]uint64{}
	for b := range s.BindingsFrom(a.vhost, name) {
		if q := s.Queue(a.vhost, b.Destination); b.DestinationKind == meta.ToQueue && q != nil && q.IsStream() {
			p := Partition{Stream: q.Name, Key: b.RoutingKey}
			list, orders[p] = append(list, p), partitionOrder(b)
		}
	}
	slices.SortStableFunc(list, func(x, y Partition) int {
		return cmp.Or(cmp.Compare(orders[x], orders[y]), strings.Compare(x.Stream, y.Stream))
	})
	return list, nil
}

// CheckRoutes returns 403 unless the user may ask for the partitions and routes of a super stream.
// That takes any permission on the exchange or on a partition: clients need none on the former.
func (a *Access) CheckRoutes(name string) error {
	refusal := a.checkAny(resource{kindExchange, cmp.Or(name, defaultExchangeName), a.vhost})
	if refusal == nil {
		return nil
	}
	partitions, _ := a.Partitions(name) // the user must not learn whether it exists
	if slices.ContainsFunc(partitions, func(p Partition) bool { return a.checkAny(resource{kindQueue, p.Stream, a.vhost}) == nil }) {
		return nil
	}
	return refusal
}

// partitionOrder returns the position that a binding asks for, as a number or in digits. Without
// one it returns the highest.
func partitionOrder(b *meta.Binding) uint64 {
	args, _ := wire.ParseTable(b.Arguments) // validated before they were stored
	v, _ := args.Get(argPartitionOrder)
	if v = v.ByValue(); v.IsInteger() {
		return uint64(v.Int)
	}
	if n, err := strconv.ParseUint(v.Str, 10, 64); err == nil {
		return n
	}
	return ^uint64(0)
}

// RouteToStreams returns the names of the streams to which a super stream routes a key. Errors:
// 404, 541.
func (a *Access) RouteToStreams(name, key string) (streams []string, err error) {
	if err := a.FindExchange(name); err != nil {
		return nil, err
	}
	v := a.Routes()
	if v == nil || v.Exchange(name) == nil { // deleted since
		return nil, errNotFound(resource{kindExchange, name, a.vhost})
	}
	for _, q := range v.Route(nil, v.Exchange(name), []byte(key), nil, nil) {
		if q.Def.IsStream() {
			streams = append(streams, q.Def.Name)
		}
	}
	return streams, nil
}
