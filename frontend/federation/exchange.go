package federation

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/contain"
)

// exchangeLink copies messages from an upstream exchange to x.
type exchangeLink struct {
	*baseLink
	x       *meta.Exchange
	cluster string // this cluster in the name of the buffer
}

const bufferPrefix, bufferArrow = "federation: ", " -> "

// buffer returns the name of the queue in which the upstream keeps the link's messages. It is the
// name that RabbitMQ chooses, so a cluster that replaces a RabbitMQ finds its backlog.
func (l exchangeLink) buffer(s *session) string {
	name := bufferPrefix + l.Source + bufferArrow + l.cluster
	switch {
	case s.there.VHost != s.here.VHost:
		name += ":" + s.here.VHost + ":" + l.Name
	case l.Source != l.Name:
		name += ":" + l.Name
	}
	return shorten(name)
}

func (l exchangeLink) run(ctx context.Context, s *session) (err error) {
	defer func() { err = errors.Join(err, l.cleanUp(ctx, s)) }()
	if err := l.declareSource(ctx, s); err != nil {
		return err
	}
	if err := l.declareBuffer(ctx, s); err != nil {
		return err
	}
	g, err := l.switchMirrorExchanges(ctx, s)
	if err != nil {
		return err
	}
	return l.forwardDuring(ctx, s, l.buffer(s), g.follow)
}

// declareSource declares the upstream exchange like the downstream one, unless it exists.
func (l exchangeLink) declareSource(ctx context.Context, s *session) error {
	if exists, err := s.hasExchange(ctx, l.Source); exists || err != nil {
		return err
	}
	return s.call(ctx, &wire.ExchangeDeclare{Exchange: l.Source, Type: l.x.Type, Durable: l.x.Durable,
		AutoDelete: l.x.AutoDelete, Arguments: table(l.x.Arguments)})
}

func (s *session) hasExchange(ctx context.Context, name string) (bool, error) {
	err := s.call(ctx, &wire.ExchangeDeclare{Exchange: name, Type: "fanout", Passive: true})
	if link.HasCode(err, wire.NotFound) {
		return false, nil
	}
	return err == nil, err
}

// forwardDuring moves messages from an upstream queue to the exchange until work returns.
func (l exchangeLink) forwardDuring(ctx context.Context, s *session, queue string, work func(context.Context) error) error {
	pump, err := s.newPump(ctx, s.subscription(queue), s.up.Source)
	if err != nil {
		return err
	}
	entry := slices.Concat(l.origin(s), s.there.Fields())
	pump.DropUnroutable = func() bool { return true } // its binding was removed while it travelled
	pump.Transform = func(m *link.Message) (bool, error) {
		// The mirror exchange has checked this already, unless it is a fanout.
		var view wire.PropertyView
		if err := wire.ScanProperties(m.Properties, &view); err != nil || !s.here.Admits(view.Headers, s.maxHops) {
			return false, err
		}
		m.Exchange = l.Name
		return true, m.Edit(func(p *wire.Properties) { s.stamp(p, entry, m.Redelivered) })
	}
	both, ctx := errgroup.WithContext(ctx)
	ctx, stop := context.WithCancel(ctx)
	both.Go(func() error {
		defer stop()
		return contain.Call(contain.Link, func() error { return work(ctx) })
	})
	both.Go(func() error { return pump.Run(ctx) })
	return both.Wait()
}

const cleanUpTimeout = 5 * time.Second

// cleanUp deletes the buffer, and with it the mirror exchange, once no link will read it again. The
// buffer outlives restarts, moves and failures. If the link continues under another address or
// cluster name, its backlog is still wanted, so the buffer is deleted only if it is empty.
func (l exchangeLink) cleanUp(ctx context.Context, s *session) error {
	if s.keepBuffer {
		return nil
	}
	state := l.jobs.Broker.State()
	sameBroker := func(u link.URI) bool { return u.Address == s.up.URI().Address && u.VHost == s.there.VHost }
	continues := false
	for _, next := range newPlanner(l.jobs, state, l.x.VHost).exchangeLinks(state.Exchange(l.x.VHost, l.Name)) {
		if next.buffer(s) == l.buffer(s) && slices.ContainsFunc(next.upstream.uris, sameBroker) {
			return nil
		}
		continues = continues || next.ID == l.ID
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	d := l.detour(s)
	if continues {
		return errors.Join(
			d.forMirrorExchanges(func(mirrorExchange string) error { return s.call(ctx, &wire.ExchangeDelete{Exchange: mirrorExchange}) }),
			s.call(ctx, &wire.QueueDelete{Queue: d.buffer, IfUnused: true, IfEmpty: true}))
	}
	return errors.Join(s.call(ctx, &wire.QueueDelete{Queue: d.buffer}), d.remove(ctx))
}
