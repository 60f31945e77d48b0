package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
)

// openExchangeFeatures sets up dead-lettering, delays, recent history and deduplication.
func (b *Broker) openExchangeFeatures() {
	b.sender = republish.NewSender(republish.Options{
		Clock:      b.cluster.Clock(),
		Logger:     b.messageLog(),
		Routes:     b.firstRoutes,
		State:      b.applying.Load, // the routes are never ahead of it
		LeaderOf:   b.leaders.LeaderOf,
		Reachable:  b.cluster.Reachable,
		TightDisks: b.cluster.TightDisks,
		Stopping:   b.leaders.Stopping,
		Spawn:      b.tasks.Spawn,
		Leaving:    b.tasks.Leaving(),

		KeepUnroutable: b.undo.bins.KeepUnroutable,
	})
}

// firstRoutes returns the current routes, waiting for the first snapshot if necessary, so that
// messages that queues dead-letter during startup are not dropped as unroutable. This cannot
// deadlock, because startup waits for no queue.
func (b *Broker) firstRoutes() *routing.Snapshot {
	<-b.routed
	return b.routing.Load()
}

// replayHistory sends the source exchange's recent history to the destination of a new binding.
func (b *Broker) replayHistory(bind *meta.Binding) error {
	ctx, cancel := context.WithTimeout(b.tasks.Context(), b.opts.CommitTimeout)
	defer cancel()
	return b.sender.Replay(ctx, bind)
}

// deadLetter publishes a queue's dead letters. The engine calls it, and it blocks only during
// startup.
func (b *Broker) deadLetter(e *engine, l *queue.DeadLetterBatch) {
	<-b.routed
	set, routes := e.configuration(&b.routing)
	b.sender.DeadLetter(b.letterSource(e, set, routes), l)
}

// deadLetterLate publishes dead letters that a queue still held when it lost its dead-letter exchange.
// old is its last configuration with that exchange.
func (b *Broker) deadLetterLate(e *engine, old *configuration, l *queue.DeadLetterBatch) {
	<-b.routed
	from := b.letterSource(e, old.settings, old.routes)
	from.Late = true
	from.AtLeastOnce = false // the queue no longer keeps what finds no target
	b.sender.DeadLetter(from, l)
}

// letterSource describes e to the sender of dead letters.
func (b *Broker) letterSource(e *engine, set *policy.Settings, routes *routing.Snapshot) republish.Source {
	from := e.sourceUnder(set)
	from.Routes = routes
	if set.Undo {
		from.MayRefuse = b.mayRefuse
	}
	return from
}

// deadLetterSource returns the queue's current dead-letter settings.
func (e *engine) deadLetterSource() republish.Source { return e.sourceUnder(e.settings.Load()) }

func (e *engine) sourceUnder(set *policy.Settings) republish.Source {
	return republish.Source{VHost: e.def.VHost, Queue: e.def.Name, Quorum: e.def.Group != 0, AtLeastOnce: set.AtLeastOnce,
		Exchange: set.DeadLetterExchange, RoutingKey: set.DeadLetterRoutingKey}
}

// FollowDeadLetters calls tell for each dead letter on this node, see [republish.Sender.Follow].
func (b *Broker) FollowDeadLetters(tell func(*republish.Letter)) (stop func()) {
	return b.sender.Follow(tell)
}

// forwardDeadLetters implements leadership.Options.ForwardDeadLetters.
func (b *Broker) forwardDeadLetters(to queue.Handle, p *queue.Publication) {
	whole := p.Batch
	if whole == nil {
		p.Again = true // without a batch, these are never resent
		to.Publish(p)
		return
	}
	b.sender.SendAway(to, p.Block, whole)
	if p.Flow != nil {
		p.Flow.Done(p.Block.Size())
	}
}

// mayRefuse implements republish.Source.MayRefuse.
func (b *Broker) mayRefuse(id uint64) bool {
	e := b.engines.get(id)
	return e != nil && e.settings.Load().Overflow != queue.DropHead
}
