package cluster

import (
	"context"

	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/meta"
)

// newEvents returns what publishes the events of this node.
func (b *Broker) newEvents() *events.Publisher {
	return events.New(events.Options{
		VHost:         b.opts.Meta.DefaultVHost,
		Routes:        b.routing.Load,
		LeadsMetadata: func() bool { return b.cluster.Meta().IsLeader() },
		Spawn:         b.tasks.Spawn,
		QueueType:     rabbitTypeName,
		LeaderOf:      b.leaders.LeaderOf,
		Limits:        limitsIn,
		Logger:        b.log,
	})
}

// declareEventExchange declares the event exchange unless it is there.
func (b *Broker) declareEventExchange(ctx context.Context) {
	b.events.Declare(ctx, b.State(), func(ctx context.Context, c meta.Command) error {
		_, err := b.cluster.ProposeAs(ctx, "", c)
		return err
	})
}

// limitsIn implements events.Options.Limits.
func limitsIn(p *meta.Parameter) (of string, limits map[string]int64, ok bool) {
	if of, ok = limited(p); !ok {
		return "", nil, false
	}
	limits = make(map[string]int64)
	for name, n := range storedLimits(p) {
		limits[string(name)] = n
	}
	return of, limits, true
}

// Subscribe begins to receive the events of this node, see [events.Publisher.Subscribe].
func (b *Broker) Subscribe(buffer int) *events.Subscription { return b.events.Subscribe(buffer) }
