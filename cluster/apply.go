package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
)

// apply implements meta.Options.OnApply. It runs on the goroutine that applies the Raft log, before
// proposers get their answer. It waits only for b.mu, whose holders never block. It must not take
// any lock that is held during a delivery or publish: those may have to start an engine, which
// needs b.mu.
func (b *Broker) apply(old, new *meta.State, changes []meta.Change) {
	for _, v := range b.takeEffect(old, new, changes) {
		b.opts.Host.CloseConnections(func(id uint64, _, _ string) bool { return v.ids[id] }, v.reason)
	}
	if old == nil {
		b.watches.Reset()
	}
	for _, c := range changes {
		b.watches.Follow(c)
	}
	if old == nil || new.Upgraded(old) || slices.ContainsFunc(changes, changesSettings) {
		b.opts.Host.PoliciesChanged()
	}
	if f := b.onChange.Load(); f != nil {
		(*f)(new, changes)
	}
}

// changesSettings reports whether c is the change of a policy, or an alteration.
func changesSettings(c meta.Change) bool {
	_, ok := c.Entity().(*meta.Policy)
	return ok || c.Alters()
}

// takeEffect updates everything that this node derives from the metadata. It returns the
// connections to close.
func (b *Broker) takeEffect(old, new *meta.State, changes []meta.Change) (ending []revocation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.applying.Store(new)
	b.records.losses.Follow(new, changes, old == nil)
	var groups bool
	defer func() {
		b.cluster.SetState(new)
		if groups {
			b.leaders.FollowGroups(new) // which looks at the state again
		}
	}()
	newRules := (old == nil || !b.running || new.Upgraded(old)) && b.followBehaviour(new)
	if !b.running {
		return nil // start takes the state as a whole
	}
	if old == nil {
		groups = true
		b.records.changes.Reset()
		return b.replace(new)
	}
	newRoles := changesRoles(old, new)
	if newRoles { // before any engine is configured
		b.policies.silent = silentCopies(new)
	}
	b.records.changes.Follow(old, changes)
	affected := b.policies.follow(new, changes)
	if len(affected) > 0 {
		b.types.policiesChanged()
	}
	if len(affected) > 0 && b.records.history.On() || slices.ContainsFunc(changes, concernsHistory) {
		b.records.followHistory(new, &b.policies, b.sender)
	}
	members := false
	for _, c := range changes {
		b.usage.chargeEntity(c)
		switch e := c.Entity().(type) {
		case *meta.Queue:
			if c.Deleted() {
				ending = append(ending, b.dispossessed(e, new)...)
			}
			if was, ok := c.Before.(*meta.Queue); ok && !c.Deleted() && (was.Leader != e.Leader || was.Generation != e.Generation) {
				b.leaders.Change(was, e, new.Index())
			} else {
				b.applyQueue(e, c.Deleted())
			}
			if b.followSettings(new, c); e.Hidden() {
				continue // it has no routes and counts for no limit
			}
		case *meta.Parameter:
			b.quotas.follow(new, e)
			b.undo.guards.follow(new, e)
			if e.Hidden() {
				b.watchPrunes(new)
			}
		case *meta.ReplicaGroup:
			groups = true
		case *meta.Node:
			members = true
			if c.Deleted() {
				b.records.history.Removed(e)
			}
			if !c.Deleted() && b.cluster.Ended(e) { // a node that is removed learns that from others
				ending = append(ending, b.usage.revokeOwners())
			}
		case *meta.User:
			if c.Deleted() {
				ending = append(ending, b.usage.revokeUser(e.Name))
			}
		case *meta.VHost:
			if c.Deleted() {
				ending = append(ending, b.usage.revokeVHost(e.Name))
			}
		}
		b.users.Follow(c)
		b.usage.follow(c)
		b.routes.change(c)
	}
	if new.Upgraded(old) {
		b.usage.chargeState(new)
	}
	var engines map[string][]*engine
	if len(affected) > 0 {
		engines = b.engines.byVHost()
	}
	for vhost, matters := range affected {
		b.policies.reconfigure(new, engines[vhost], vhost, matters)
		b.routes.applyPolicies(new, vhost, matters)
	}
	if newRoles {
		ending, newRules = append(ending, b.dismissed(new)...), true
	}
	if newRules {
		b.policies.compileAll(new)
		b.records.followHistory(new, &b.policies, b.sender)
		b.types.policiesChanged()
		b.reconfigureAll(new)
		b.routes.rebuild(new)
	}
	if members {
		b.cluster.Follow(new)
		b.reviewPolicies(new)
	}
	b.startBound(new, changes)
	b.routes.publish()
	b.events.StateChanged(old, new, changes)
	b.leaders.Review(new)
	return ending
}

// startBound starts the replicated queues that changes bind. A draft can bind a queue that nobody has used.
func (b *Broker) startBound(s *meta.State, changes []meta.Change) {
	var started map[uint64]bool
	for _, c := range changes {
		binding, ok := c.After.(*meta.Binding)
		if !ok || binding.DestinationKind != meta.ToQueue {
			continue
		}
		q := s.Queue(binding.VHost, binding.Destination)
		if q == nil || q.Group == 0 || started[q.ID] || b.engines.get(q.ID) != nil {
			continue
		}
		if started == nil {
			started = map[uint64]bool{}
		}
		started[q.ID] = true
		b.leaders.StartReplicated(q)
	}
}

func (b *Broker) applyQueue(q *meta.Queue, deleted bool) {
	if deleted {
		b.records.losses.Deleted(q)
		shelf := b.applying.Load().Shelf(q.ID)
		shelved := shelf != nil && shelf.Leader == q.Leader && shelf.Group == q.Group && shelf.Generation == q.Generation
		if e := b.engines.get(q.ID); e != nil && shelved {
			e.shelved.Store(true)
		}
		b.records.store.Forget(q.ID)
		if b.leaders.Drop(q, shelved) && q.Type != meta.TypeStore && !q.HoldsRecords() {
			b.stats.deleted.Add(1)
		}
	} else {
		b.leaders.Start(q)
		b.dropOrphan(q)
		if undo.IsBin(q) {
			b.undo.bins.Watch()
		}
	}
}

// replace applies a state that arrives without a list of changes, as from a Raft snapshot. It
// returns the connections to close.
func (b *Broker) replace(s *meta.State) (ending []revocation) {
	before := b.State()
	for v := range before.VHosts() {
		if !s.HasVHost(v.Identity()) {
			ending = append(ending, b.usage.revokeVHost(v.Name))
		}
	}
	for u := range before.Users() {
		if s.User(u.Name) == nil {
			ending = append(ending, b.usage.revokeUser(u.Name))
		}
	}
	if n := s.Node(b.opts.NodeID); n != nil && b.cluster.Ended(n) {
		ending = append(ending, b.usage.revokeOwners())
	}
	b.cluster.Follow(s)
	for q := range before.QueuesWithRecords() {
		if s.QueueByID(q.ID) == nil { // to shelve a shelf changes nothing
			ending = append(ending, b.dispossessed(q, s)...)
			b.applyQueue(q, true)
		}
	}
	b.policies.compileAll(s)
	b.records.followHistory(s, &b.policies, b.sender)
	b.types.policiesChanged()
	for q := range s.QueuesWithRecords() {
		was := before.QueueByID(q.ID)
		// The queue may have moved away and back between the two states.
		if was != nil && q.Shelved == nil && (was.Leader != q.Leader || was.Group != 0 && (was.Generation != q.Generation || was.Returns() != q.Returns())) {
			b.leaders.Change(was, q, s.Index())
		} else {
			b.applyQueue(q, false)
		}
	}
	b.leaders.Review(s)
	b.reconfigureAll(s)
	b.rebuild(s)
	return append(ending, b.dismissed(s)...)
}

// reconfigureAll applies the compiled policies to all engines.
func (b *Broker) reconfigureAll(s *meta.State) {
	engines := b.engines.byVHost()
	for v := range s.VHosts() {
		b.policies.reconfigure(s, engines[v.Name], v.Name, everything)
	}
}

// rebuild recomputes everything derived from the state, except the engines.
func (b *Broker) rebuild(s *meta.State) {
	b.users.Reset(s)
	b.usage.rebuild(s)
	b.quotas.rebuild(s)
	b.undo.guards.watch(s)
	b.watchPrunes(s)
	b.routes.rebuild(s)
	b.routes.publish()
	b.events.RoutesChanged()
}

// revocation lists connections that must be closed because their vhost, user or exclusive queues
// have been deleted.
type revocation struct {
	ids    map[uint64]bool
	reason error
}

// revoke marks the open connections that match, so that Access.Revoked also catches those that the
// server has not registered yet. Broker.mu is held, so no connection is opened meanwhile.
func (u *usage) revoke(reason error, match func(*Access) bool) revocation {
	err := wire.Forced(reason)
	return revocation{reason: reason, ids: u.connections(func(a *Access) bool {
		if !match(a) {
			return false
		}
		a.revoked.CompareAndSwap(nil, err)
		return true
	})}
}

func (u *usage) revokeVHost(name string) revocation {
	return u.revoke(fmt.Errorf("vhost '%s' is deleted", name), func(a *Access) bool { return a.vhost == name })
}

func (u *usage) revokeUser(name string) revocation {
	return u.revoke(fmt.Errorf("user '%s' is deleted", name), func(a *Access) bool {
		return a.user.Key() == name || a.user.Via == auth.Internal && a.user.Name == name
	})
}

// revokeOwners revokes the connections that may have declared exclusive queues.
func (u *usage) revokeOwners() revocation {
	return u.revoke(errors.New("the cluster took this node for dead and deleted exclusive queues"),
		func(a *Access) bool { return a.owning.Load() })
}

// OnChange sets the function that is called after each new state has taken effect. changes is nil
// if the state was replaced as a whole. f must not block or keep changes.
func (b *Broker) OnChange(f func(s *meta.State, changes []meta.Change)) { b.onChange.Store(&f) }
