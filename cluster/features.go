package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
)

// openExchangeFeatures makes what exchanges do beside routing: they get dead letters, delay messages, keep a history, and drop repetitions.
func (b *Broker) openExchangeFeatures() {
	b.sender = republish.NewSender(republish.Options{
		Logger:    b.messageLog(),
		Routes:    b.firstRoutes,
		State:     b.State,
		LeaderOf:  b.leaders.LeaderOf,
		Reachable: b.cluster.Reachable,
		Stopping:  b.leaders.Stopping,
		Spawn:     b.tasks.Spawn,
		Leaving:   b.tasks.Leaving(),
	})
}

// firstRoutes returns the current routes once there are those that the node started with: what queues give up before must not be dropped for
// want of routes. The start waits for no queue.
func (b *Broker) firstRoutes() *routing.Snapshot {
	<-b.routed
	return b.routing.Load()
}

// replayHistory brings the history of the source of a new binding to where the binding leads.
func (a *Access) replayHistory(bind *meta.Binding) error {
	b := a.broker
	ctx, cancel := context.WithTimeout(b.tasks.Context(), b.opts.CommitTimeout)
	defer cancel()
	return b.sender.Replay(ctx, bind)
}

// deadLetter publishes what a queue gives up to its dead-letter exchange. It is called by the queue's runner and does not wait, but for the
// start of the node.
func (b *Broker) deadLetter(e *engine, l *queue.DeadLetterBatch) {
	<-b.routed
	b.sender.DeadLetter(e.deadLetterSource(), l)
}

// deadLetterSource returns the queue as one that gives up messages.
func (e *engine) deadLetterSource() republish.Source {
	set := e.settings.Load()
	return republish.Source{VHost: e.def.VHost, Queue: e.def.Name, Quorum: e.def.Group != 0, AtLeastOnce: set.KeepsDeadLetters(),
		Exchange: set.DeadLetterExchange, RoutingKey: set.DeadLetterRoutingKey}
}

// FollowDeadLetters has tell called for each dead letter of this node, see [republish.Sender.Follow].
func (b *Broker) FollowDeadLetters(tell func(*republish.Letter)) (stop func()) {
	return b.sender.Follow(tell)
}

// forwardDeadLetters implements leadership.Options.Letters.
func (b *Broker) forwardDeadLetters(to queue.Handle, p *queue.Publication) {
	whole := p.Batch
	if whole == nil {
		p.Again = true // or nobody does
		to.Publish(p)
		return
	}
	b.sender.SendAway(to, p.Block, whole)
	if p.Flow != nil {
		p.Flow.Done(p.Block.Size())
	}
}
