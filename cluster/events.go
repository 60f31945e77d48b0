package cluster

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// newEvents creates this node's event publisher.
func (b *Broker) newEvents() *events.Publisher {
	return events.New(events.Options{
		Clock:         b.cluster.Clock(),
		VHost:         b.opts.Meta.DefaultVHost,
		Routes:        b.routing.Load,
		LeadsMetadata: func() bool { return b.cluster.Meta().IsLeader() },
		Muted:         func() bool { return !b.serves() },
		Spawn:         b.tasks.Spawn,
		QueueType:     rabbitTypeName,
		Locate: func(q *meta.Queue) (string, []string) {
			p := b.locate(q)
			return cmp.Or(p.LeaderName, p.PreferredName), p.MemberNames
		},
		DefaultQueueType: b.QueueTypeIn,
		Nodes:            b.nodesInEvents,
		Limits:           limitsIn,
		OldHeaders:       func() bool { return !b.Adopted(upgrade.EventHeaders) },
		LikeRabbitMQ:     b.LikeRabbitMQ,
		LeaderID:         b.leaders.LeaderOf,
		Logger:           b.log,
	})
}

// nodesInEvents implements events.Options.Nodes.
func (b *Broker) nodesInEvents() (running, down []string) {
	for _, n := range b.cluster.Nodes() {
		if n.Reachable {
			running = append(running, b.nodeName(n.Name))
		} else {
			down = append(down, b.nodeName(n.Name))
		}
	}
	return running, down
}

// nodeInEvents returns the header node of a connection's events.
func (b *Broker) nodeInEvents() string {
	if b.Adopted(upgrade.EventHeaders) {
		return b.nodeName(b.opts.NodeID)
	}
	return b.opts.NodeID
}

// declareEventExchanges declares the event exchange and, if enabled, the log exchange, provided
// that their vhost exists. A failure is only logged, since the broker works without them.
func (b *Broker) declareEventExchanges(ctx context.Context) {
	declare := func(name, failure string) {
		x := meta.Exchange{VHost: b.events.VHost(), Name: name, Type: exchange.Topic, Durable: true, Internal: true}
		if s := b.State(); s.VHost(x.VHost) == nil || s.Exchange(x.VHost, name) != nil {
			return
		}
		if _, err := b.cluster.ProposeAs(ctx, "", meta.DeclareExchange{Exchange: x}); err != nil {
			b.log.Warn(failure, "vhost", x.VHost, "error", err)
		}
	}
	declare(events.Exchange, "no event exchange")
	if b.opts.LogExchange != nil {
		declare(events.LogExchange, "no log exchange")
	}
}

// messageLog returns the logger for code that may log once per message. Its lines are never
// published as messages, see events.LogOptions.Console.
func (b *Broker) messageLog() *slog.Logger {
	if l := b.opts.LogExchange; l != nil {
		return l.Console
	}
	return b.log
}

// limitsIn implements events.Options.Limits.
func limitsIn(p *meta.Parameter) (of string, limits map[string]int64, ok bool) {
	owner, ok := limited(p)
	if !ok {
		return "", nil, false
	}
	limits = make(map[string]int64)
	for name, n := range storedLimits(p) {
		limits[string(name)] = n
	}
	return owner.Name, limits, true
}

// Subscribe subscribes to this node's events, see [events.Publisher.Subscribe].
func (b *Broker) Subscribe(buffer int) *events.Subscription { return b.events.Subscribe(buffer) }

// Notify publishes an event of this node, whose headers are pairs of a name and a text. It leaves out
// empty texts, and does not block.
func (b *Broker) Notify(key string, pairs ...string) {
	headers := wire.Table{{Name: "node", Value: wire.String(b.nodeName(b.opts.NodeID))}}
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			headers = headers.Set(pairs[i], wire.String(pairs[i+1]))
		}
	}
	b.events.Notify(key, headers)
}
