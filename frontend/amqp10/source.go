package amqp10

import (
	"cmp"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/filter"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/clock"
)

// The distribution modes of a source.
const modeMove, modeCopy = "move", "copy"

func (l *link) openOutbound(a, reply *wire10.Attach) error {
	s, source := l.s, a.Source
	o := &outbound{link: l, settled: a.SendMode != wire10.SendUnsettled}
	l.status.MaxMessageSize, reply.SettleSecond = a.MaxMessageSize, a.SettleSecond
	if source == nil {
		return failure(notFound, "a receiving link needs a source: the server keeps none under the link's name")
	}
	if s.conn.LikeRabbitMQ() {
		l.dropInvalidFilters(source)
	}
	f, err := parseFilters(source.Filter)
	l.status.Filters = f.names
	replies := source.Dynamic && source.Capabilities.Has("rabbitmq:volatile-queue")
	switch mode := source.DistributionMode; {
	case err != nil:
		return err
	case mode != "" && mode != modeMove && mode != modeCopy:
		return failure(notImplemented, "distribution-mode '%.100s' is neither move nor copy", mode)
	case (replies || source.Address == managementAddress) && (len(f.names) > 0 || mode == modeCopy):
		return failure(notImplemented, "replies can be neither filtered nor browsed")
	case replies:
		name, stop := s.ch.Deliveries.OpenReplies(o)
		source.Address, l.cleanup = convert.QueueAddress(name), append(l.cleanup, stop)
		o.require(s.conn.CheckVHost)
	case source.Address == managementAddress:
		l.cleanup = append(l.cleanup, func() { o.dropResponses(len(o.responses)) })
	default:
		if err := o.openQueue(a, &f); err != nil {
			return err
		}
	}
	source.DefaultOutcome = wire10.State{Code: wire10.CodeReleased}
	source.Outcomes = wire10.Symbols("amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list")
	l.out, l.status.Address = o, source.Address
	return nil
}

// openQueue starts the link's consumer or browser.
func (o *outbound) openQueue(a *wire10.Attach, f *filters) error {
	c, source := o.s.conn, a.Source
	if f.selects != nil {
		if err := f.selects.Cost.Check(); err != nil && upgrade.CompiledBounds.In(c.Metadata()) {
			return failure(invalidField, "the filter set is too costly: %v", err)
		}
		o.charge(f.selects.Cost.Bytes)
	}
	from, err := o.resolve(source)
	var binding *cluster.BindingSpec
	if err == nil && !from.queue {
		binding, err = o.subscribe(source, &from)
	}
	if err != nil {
		return err
	}
	name := o.status.Queue
	h, err := c.Access.QueueForRead(name)
	if err != nil {
		return err
	}
	sub := frontend.Subscription{Tag: a.Name, NoAck: a.SendMode == wire10.SendSettled, Silent: true, CreditSource: o, Binding: binding}
	if sub.Arguments, err = consumerArguments(a.Properties); err != nil {
		return err
	}
	switch {
	case a.Name == "":
		return failure(invalidField, "a link needs a name")
	case c.Access.IsStream(h.ID()):
		if source.DistributionMode == modeMove && !c.LikeRabbitMQ() {
			return failure(notImplemented, "stream '%s' keeps its messages, so its distribution-mode is copy", name)
		}
		source.DistributionMode = modeCopy
		sub.Arguments = c.ObeyedArguments(name, sub.Arguments)
		err = f.read(name, c.VHost, &sub, c.Clock())
	case len(f.arguments) > 0:
		return failure(notImplemented, "queue '%s' is not a stream, so it has no offsets or filter values", name)
	case source.DistributionMode == modeCopy && from.queue:
		o.browser = &browser{handle: h, selects: f.selects}
		o.require(func() error { return c.Cluster.CheckRead(name) })
		return nil
	case f.selects != nil:
		why := failure(notImplemented, "consumers of '%s' cannot filter: only a stream or a browser (distribution-mode copy) can", source.Address)
		if !c.LikeRabbitMQ() {
			return why
		}
		o.s.warn(filterIgnored, why)
		source.Filter, o.status.Filters = wire10.Value{}, nil
	}
	if err != nil {
		return err
	}
	source.DistributionMode = cmp.Or(source.DistributionMode, modeMove)
	o.settled, o.consumes = sub.NoAck, true
	return o.s.ch.Deliveries.Consume(name, sub)
}

// require detaches a link without a consumer when check begins to fail.
func (o *outbound) require(check func() error) {
	o.cleanup = append(o.cleanup, o.s.conn.Require(check, func(err error) {
		o.s.later(func() { o.close(err, true) })
	}))
}

// subscribe gives the link a queue of its own that is bound to an exchange.
func (o *outbound) subscribe(source *wire10.Terminus, from *address) (b *cluster.BindingSpec, err error) {
	switch {
	case from.escaped || from.bySubject:
		return nil, failure(invalidField, "'%s' is no source: expected /queues/NAME, /exchange/NAME/KEY or /topic/KEY", source.Address)
	case source.Capabilities.Has("shared"), source.Durable > 0 && source.ExpiryPolicy == "never":
		return nil, failure(notImplemented, "a subscription to an exchange ends with its link: bind a queue to keep or share it")
	}
	if o.status.Queue, err = o.temporaryQueue(); err != nil {
		return nil, err
	}
	source.Durable = 0
	b = &cluster.BindingSpec{Source: string(from.exchange), Destination: o.status.Queue, RoutingKey: string(from.key)}
	return b, o.s.conn.Cluster.BindQueue(*b)
}

// consumerArguments returns the properties of a link that are arguments of basic.consume.
func consumerArguments(properties wire10.Value) (wire.Table, error) {
	t, ok := convert.ToTable(properties)
	if !ok {
		return nil, failure(invalidField, "the properties of the link are too large or too deep")
	}
	if v, ok := t.Get("rabbitmq:priority"); ok {
		t = t.Set("x-priority", v)
	}
	if v, ok := t.Get("rabbitmq:consumer-timeout"); ok {
		t = t.Set("x-consumer-timeout", v)
	}
	return slices.DeleteFunc(t, func(f wire.Field) bool { return !strings.HasPrefix(f.Name, "x-") }), nil
}

// streamFilters maps RabbitMQ's filters to the arguments of basic.consume that mean the same.
var streamFilters = map[string]string{
	"rabbitmq:stream-offset-spec":      "x-stream-offset",
	"rabbitmq:stream-filter":           "x-stream-filter",
	"rabbitmq:stream-match-unfiltered": "x-stream-match-unfiltered",
}

const maxFilters = 16

// filters is the filter set of a source.
type filters struct {
	names      []string
	arguments  wire.Table     // from streamFilters
	since      *int64         // a time to start at, which a table cuts to seconds
	expression []byte         // an encoded set of the other filters, or nil
	selects    *filter.Filter // compiled from expression
}

// streamFilter returns the argument of basic.consume that a filter stands for, or "".
func streamFilter(key, v wire10.Value) string {
	descriptor, _ := v.Described()
	return cmp.Or(streamFilters[string(descriptor.Bytes())], streamFilters[string(key.Bytes())])
}

// dropInvalidFilters takes unknown and malformed filters out of a source, as RabbitMQ does. The client
// sees in the answer to its attach which ones are in place (section 3.5.3).
func (l *link) dropInvalidFilters(source *wire10.Terminus) {
	it := source.Filter.Items()
	if it.Len() == 0 || it.Len() > 2*maxFilters { // parseFilters refuses that many
		return
	}
	kept, start := wire10.Begin(nil)
	for it.Len() > 0 {
		key, v := it.Next(), it.Next()
		entry := wire10.AppendValue(wire10.AppendValue(nil, key), v)
		alone, _ := wire10.Begin(nil)
		f, err := parseFilters(wire10.Encoded(wire10.EndMap(append(alone, entry...), start)))
		// RabbitMQ too refuses a text that is no offset.
		if err == nil && !(v.IsText() && streamFilter(key, v) == "x-stream-offset") {
			_, err = cluster.CheckStreamArguments(source.Address, l.s.conn.VHost, "", f.arguments, l.s.conn.Clock())
		}
		if err != nil && len(key.Bytes()) <= block.MaxNameLen { // a long name may be that of a valid filter
			l.s.warn(filterIgnored, err)
		} else {
			kept = append(kept, entry...)
		}
	}
	source.Filter = wire10.Encoded(wire10.EndMap(kept, start))
}

const filterIgnored = "a filter is ignored"

func parseFilters(set wire10.Value) (f filters, err error) {
	arguments, start := wire10.Begin(nil)
	others, _ := wire10.Begin(nil)
	for it := set.Items(); it.Len() > 0; {
		key, v := it.Next(), it.Next()
		descriptor, _ := v.Described()
		switch name := streamFilter(key, v); {
		case v.Kind() == wire10.Null && descriptor.Kind() == wire10.Null: // no filter (section 3.5.8)
			continue
		case len(f.names) == maxFilters || len(key.Bytes()) > block.MaxNameLen:
			return f, failure(invalidField, "a source may have %d filters, with names of at most %d bytes", maxFilters, block.MaxNameLen)
		case name == "":
			others = wire10.AppendValue(wire10.AppendValue(others, key), v)
		default:
			if arguments = wire10.AppendValue(wire10.AppendSymbol(arguments, name), v); v.Kind() == wire10.Timestamp {
				f.since = new(v.Int())
			}
		}
		f.names = append(f.names, string(key.Bytes()))
	}
	var ok bool
	if f.arguments, ok = convert.ToTable(wire10.Encoded(wire10.EndMap(arguments, start))); !ok {
		return f, failure(invalidField, "the filters are too large or too deep")
	}
	if len(others) == start {
		return f, nil
	}
	f.expression = wire10.EndMap(others, start)
	if f.selects, err = filter.Compile(wire10.Encoded(f.expression)); err != nil {
		return f, failure(invalidField, "%v", err)
	}
	return f, nil
}

// read makes sub a subscription to a stream.
func (f *filters) read(name, vhost string, sub *frontend.Subscription, now *clock.Clock) error {
	sub.Arguments = append(sub.Arguments, f.arguments...)
	args, err := cluster.CheckStreamArguments(name, vhost, sub.Tag, sub.Arguments, now)
	if err != nil {
		return err
	}
	r := args.Reading
	if r.Name != "" && sub.NoAck {
		return failure(invalidField, "the broker keeps the offset of a link only if the client settles its deliveries")
	}
	if f.since != nil {
		r.From.Time = *f.since
	}
	r.Enveloped, r.Filter.Expression, sub.Reading = true, f.expression, r
	return nil
}
