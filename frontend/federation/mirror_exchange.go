package federation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// boundFrom is the argument in which a mirrored binding lists the brokers that it has come from.
const boundFrom = "x-bound-from"

// A link repeats some of its bindings at intervals. That notices an upstream exchange that was
// deleted, and restores the bindings of one that was declared again.
const repeatInterval = 30 * time.Second

// maxRepeated bounds the bindings of one repetition.
const maxRepeated = 200

// mirrorExchange is the internal exchange, upstream, to which a link mirrors its bindings.
type mirrorExchange struct {
	link         exchangeLink
	s            *session
	name, suffix string

	local []*meta.Binding // the bindings that were last mirrored
	tap   routing.Tap     // likewise, the subscriptions of clean MQTT sessions
	bound map[binding]bool
}

// binding is what matters upstream of a local binding. Many destinations may share it.
type binding struct{ key, arguments string }

// switchMirrorExchanges builds a new mirror exchange with the current bindings, and then deletes
// the previous one. AMQP cannot list bindings, so this is the only way to shed stale ones without
// missing a message.
func (l exchangeLink) switchMirrorExchanges(ctx context.Context, s *session) (*mirrorExchange, error) {
	named := func(suffix string) *mirrorExchange {
		return &mirrorExchange{link: l, s: s, name: l.buffer(s) + suffix, suffix: suffix}
	}
	old, next := named(" A"), named(" B")
	hasOld, errOld := s.hasExchange(ctx, old.name)
	hasNext, errNext := s.hasExchange(ctx, next.name)
	err := cmp.Or(errOld, errNext)
	if hasOld && hasNext { // a switch was interrupted, and either mirror exchange may be incomplete
		err = old.replace(ctx, next)
	} else if hasNext {
		old, next = next, old
	}
	if err != nil {
		return nil, err
	}
	if err := next.declare(ctx); err != nil {
		return nil, err
	}
	return next, next.replace(ctx, old)
}

// declare declares g, as a fanout if the upstream does not know the proper type.
func (g *mirrorExchange) declare(ctx context.Context) error {
	fanout := wire.ExchangeDeclare{Exchange: g.name, Type: exchange.Fanout, Durable: true, AutoDelete: true, Internal: true, Arguments: wire.Table{purpose}}
	proper := fanout
	proper.Type, proper.Arguments = exchange.Upstream, wire.Table{
		{Name: exchange.MaxHopsArgument, Value: wire.Int64(g.s.maxHops)},
		{Name: exchange.DownstreamNameArgument, Value: wire.String(g.s.here.Cluster)},
		{Name: exchange.DownstreamVHostArgument, Value: wire.String(g.s.here.VHost)},
		{Name: exchange.DownstreamIDArgument, Value: wire.String(g.s.here.ID)},
		purpose,
	}
	// RabbitMQ 3 closes the connection for an unknown type, so the attempt gets its own.
	trial, err := g.link.jobs.Dial(ctx, []link.URI{g.s.up.URI()}, g.link.dialOptions())
	if err != nil {
		return err
	}
	defer trial.Close()
	_, err = trial.Call(ctx, &proper)
	if _, refused := errors.AsType[*wire.Error](err); refused {
		return g.s.call(ctx, &fanout)
	}
	return err
}

// replace completes g and deletes the other mirror exchange.
func (g *mirrorExchange) replace(ctx context.Context, other *mirrorExchange) error {
	if err := g.s.call(ctx, &wire.QueueBind{Queue: g.link.buffer(g.s), Exchange: g.name}); err != nil {
		return err
	}
	if _, err := g.mirror(ctx); err != nil {
		return err
	}
	return g.s.call(ctx, &wire.ExchangeDelete{Exchange: other.name})
}

// follow keeps the mirrored bindings current until ctx ends.
func (g *mirrorExchange) follow(ctx context.Context) error {
	repeat := time.Tick(repeatInterval)
	for {
		changed, retapped := g.link.jobs.Changed(), g.link.jobs.Broker.MQTT().Hub().Retapped()
		cost, err := g.mirror(ctx)
		if err != nil {
			return err
		}
		tasks.Sleep(ctx, min(10*cost, time.Second)) // bounds the share of CPU time when there are many bindings
		select {
		case <-changed:
		case <-retapped:
		case <-repeat:
			if err := g.repeat(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

func (g *mirrorExchange) repeat(ctx context.Context) error {
	left := maxRepeated
	for b := range g.bound { // from a random position
		left--
		if err := g.send(ctx, b, true); err != nil || left == 0 {
			return err
		}
	}
	return nil
}

// mirror makes the bindings of g match the local ones, and returns how long it took to read those.
// It binds before it unbinds, so that a binding that is replaced leaves no gap.
func (g *mirrorExchange) mirror(ctx context.Context) (cost time.Duration, _ error) {
	begin := time.Now()
	local := slices.Collect(g.link.jobs.Broker.State().BindingsFrom(g.s.here.VHost, g.link.Name))
	tap := g.link.jobs.Broker.Tap(g.s.here.VHost, g.link.Name)
	if slices.Equal(local, g.local) && tap == g.tap {
		return time.Since(begin), nil
	}
	wanted := make(map[binding]bool, len(g.bound))
	for _, b := range local {
		wanted[binding{b.RoutingKey, string(wire.Canonical(b.Arguments))}] = true
		if second := g.link.jobs.Broker.SecondKey(b); second != "" {
			wanted[binding{key: second}] = true
		}
	}
	if tap != nil {
		tap.Keys(func(key string, _ *routing.Queue) { wanted[binding{key: key}] = true })
	}
	cost = time.Since(begin)
	for _, set := range []map[binding]bool{wanted, g.bound} {
		for b := range set {
			if wanted[b] == g.bound[b] {
				continue
			}
			if err := g.send(ctx, b, wanted[b]); err != nil {
				return 0, err
			}
		}
	}
	g.local, g.tap, g.bound = local, tap, wanted
	return cost, nil
}

// send binds or unbinds b upstream. A binding that another link has mirrored to this cluster goes
// on only as far as messages could come back.
func (g *mirrorExchange) send(ctx context.Context, b binding, bind bool) error {
	arguments, hops := table([]byte(b.arguments)), g.s.maxHops
	if trail, _ := arguments.Get(boundFrom); len(trail.Array) > 0 {
		left, _ := trail.Array[0].Table.Get("hops")
		hops = min(hops, left.Int-1)
	}
	if _, loop := g.s.there.Trail([]byte(b.arguments), boundFrom); loop || hops < 1 {
		return nil
	}
	arguments = prepend(arguments, boundFrom, g.s.here.Fields().
		Set("exchange", wire.String(g.s.here.VHost+":"+g.link.Name+g.suffix)).
		Set("hops", wire.Value{Kind: wire.KindInt16, Int: hops}))
	m := wire.ExchangeBind{Source: g.link.Source, Destination: g.name, RoutingKey: b.key, Arguments: arguments}
	if bind {
		return g.s.call(ctx, &m)
	}
	return g.s.call(ctx, (*wire.ExchangeUnbind)(&m))
}
