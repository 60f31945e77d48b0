package federation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// queueLink moves messages from an upstream queue to idle consumers of q.
type queueLink struct {
	*baseLink
	q       *meta.Queue
	expires bool // by an argument or a policy
}

func (l queueLink) leader() string { return l.jobs.Broker.Leaders().LeaderOf(l.q) }

func (l queueLink) run(ctx context.Context, s *session) error {
	like := wire.QueueDeclare{Queue: l.Source, Durable: l.q.Durable, AutoDelete: l.q.AutoDelete, Arguments: table(l.q.Arguments)}
	if _, err := link.EnsureQueue(ctx, s.up, like); err != nil {
		return err
	}
	subscription, origin := s.subscription(l.Source), l.origin(s)
	// The upstream's own consumers go first, and its links do not take this consumer for demand.
	subscription.Arguments = wire.Table{{Name: "x-priority", Value: wire.Int64(-1)}}
	transform := func(m *link.Message) (bool, error) {
		err := m.Edit(func(p *wire.Properties) { s.stamp(p, visit(p, m, origin), m.Redelivered) })
		m.Exchange, m.RoutingKey = "", l.Name
		return true, err
	}
	for engine := (*queue.Queue)(nil); ; {
		if engine = l.nextEngine(ctx, engine); engine == nil {
			return queue.ErrUnavailable
		}
		pump, err := s.newPump(ctx, subscription, func(_ context.Context, sub link.Subscription) (link.Source, error) {
			return queueSource{link.OnDemand(s.up, sub, engine.WatchDemand()), l}, nil
		})
		if err != nil {
			return err
		}
		pump.Transform = transform
		if err := pump.Run(ctx); !errors.Is(err, queue.ErrGone) {
			return err
		}
	}
}

// queueSource is the upstream queue of a link.
type queueSource struct {
	link.Source
	of queueLink
}

// Backlog is unknown for a queue that expires. Asking counts as a use, so two queues that federate
// each other would stay forever.
func (s queueSource) Backlog(ctx context.Context) (int, error) {
	if s.of.expires {
		return -1, nil
	}
	return s.Source.Backlog(ctx)
}

// leaderWait covers an election or a conversion of the queue, and the move of its link.
const leaderWait = 10 * time.Second

// nextEngine waits until this node leads the queue with an engine other than ended. It returns nil
// if that does not happen.
func (l queueLink) nextEngine(ctx context.Context, ended *queue.Queue) *queue.Queue {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for {
		if engine := l.jobs.Broker.QueueEngine(l.q.ID); engine != nil && engine != ended {
			return engine
		}
		if !tasks.Sleep(ctx, pollInterval) {
			return nil
		}
	}
}

// visit prepares the headers of m for the move, and returns its new entry for x-received-from. A
// message may go back and forth without limit, so that entry replaces an earlier one of this link.
func visit(p *wire.Properties, m *link.Message, origin wire.Table) wire.Table {
	trail, _ := p.Headers.Get(exchange.ReceivedFromHeader)
	if trail.Kind != wire.KindArray {
		p.Headers = p.Headers.Set("x-original-exchange", wire.String(m.Exchange)).Set("x-original-routing-key", wire.String(m.RoutingKey))
	}
	var visits wire.Value
	others := slices.DeleteFunc(trail.Array, func(entry wire.Value) bool {
		for _, f := range origin {
			if v, _ := entry.Table.Get(f.Name); !v.Equal(f.Value) {
				return false
			}
		}
		visits, _ = entry.Table.Get("visit-count")
		return true
	})
	p.Headers = p.Headers.Set(exchange.ReceivedFromHeader, wire.ArrayValue(others...))
	for i := range p.Headers {
		if p.Headers[i].Name == "CC" { // it would route the message to further queues
			p.Headers[i].Name = "x-original-cc"
		}
	}
	return slices.Clip(origin).Set("visit-count", wire.Int64(visits.Int+1))
}
