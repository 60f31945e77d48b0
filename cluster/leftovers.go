package cluster

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// A client that has lost its node repeats its set-up on another one, and meets what it has left
// behind. Most libraries give up at the first refusal. So no request fails because of something that
// is in doubt (see membership.Cluster.InDoubt): it waits until that is gone, or proves to be in use.

// servesReturning reports whether the rules of this file apply.
func (b *Broker) servesReturning() bool { return b.Adopted(upgrade.ReturningClients) }

// lockedOut implements queue.Host.LockedOut.
func (b *Broker) lockedOut() bool {
	return b.cluster.Withdrawn() || (b.cluster.Isolated() && b.servesReturning())
}

// inDoubt implements queue.Host.InDoubt.
func (b *Broker) inDoubt() bool { return b.cluster.InDoubt(b.opts.NodeID) }

// awaitHolder marks the refusal of a consumer as temporary, if those in its way are in doubt.
func (f *finder) awaitHolder(refusal error, r resource) error {
	err := clientError(refusal, r)
	if errors.Is(refusal, queue.ErrHolderInDoubt) && upgrade.ReturningClients.In(f.cluster.State()) {
		return LeaderAway{error: err, Bounded: true}
	}
	return err
}

// awaitOwner does the same for err, the answer to an exclusive declare of q.
func (a *Access) awaitOwner(err error, q *meta.Queue) error {
	refusal, ok := errors.AsType[*wire.Error](err)
	if !ok || refusal.Code != wire.ResourceLocked || !q.Exclusive || reserved(q.Name) {
		return err
	}
	if !a.broker.servesReturning() || !a.broker.cluster.InDoubt(q.Leader) {
		return err
	}
	return LeaderAway{error: err, Bounded: true}
}

// renew keeps a redeclared auto-delete exchange from going with queues that are about to be deleted.
// The client would otherwise get 404 when it binds their successors. renew returns false if the
// exchange is gone already.
func (a *Access) renew(x *meta.Exchange) (exists bool) {
	b := a.broker
	if !x.AutoDelete || x.Renewed || a.draft != nil || !b.servesReturning() {
		return true
	}
	if !b.hangsOnLeftovers(x) || !b.cluster.ReachesMajority() {
		return true
	}
	// After any other error the exchange is still as the client has asked for it.
	_, err := a.propose(meta.RenewExchange{VHost: x.VHost, Name: x.Name})
	return !errors.Is(err, meta.ErrNoExchange)
}

// endRenewal repeats b, an existing binding of x, if x is renewed. The binding has proved to be in use,
// so x is to go with it again.
func (a *Access) endRenewal(x *meta.Exchange, b *meta.Binding) {
	if x.Renewed && a.broker.cluster.ReachesMajority() {
		_, _ = a.propose(meta.Bind{Binding: *b}) // at worst the exchange stays longer
	}
}

// hangsOnLeftovers reports whether x has bindings, and the clients of an absent node may take all of
// them along.
func (b *Broker) hangsOnLeftovers(x *meta.Exchange) (hangs bool) {
	s := b.State()
	absent := map[string]bool{}
	for n := range s.Nodes() {
		if !n.Ended && (!b.cluster.Reachable(n.Name) || b.cluster.InDoubt(n.Name)) {
			absent[n.Name] = true
		}
	}
	if len(absent) == 0 {
		return false
	}
	for binding := range s.BindingsFrom(x.VHost, x.Name) {
		if binding.DestinationKind == meta.ToExchange {
			hangs = s.Exchange(x.VHost, binding.Destination).AutoDelete
		} else {
			q := s.Queue(x.VHost, binding.Destination)
			hangs = q.AutoDelete || absent[q.Owner.Node] || b.Expires(q)
		}
		if !hangs {
			return false
		}
	}
	return hangs
}
