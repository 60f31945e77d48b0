package cluster

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// apply makes a new state take effect: it is meta.Options.OnApply. It runs on the goroutine that applies the Raft log, before
// proposers get their answer, and waits for nothing but b.mu, which is never held while waiting. What it calls takes no lock that is held while an engine
// may have to start, as by deliveries and publications: that waits for b.mu in turn.
func (b *Broker) apply(old, new *meta.State, changes []meta.Change) {
	for _, v := range b.takeEffect(old, new, changes) {
		if b.opts.CloseConnections != nil {
			b.opts.CloseConnections(v.match, v.reason)
		}
	}
}

// takeEffect brings everything on this node in line with a new state. It returns which connections must end.
func (b *Broker) takeEffect(old, new *meta.State, changes []meta.Change) (ending []victims) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.coming.Store(new)
	var groups bool
	defer func() {
		b.cluster.SetState(new)
		if groups {
			b.leaders.FollowGroups(new) // which looks at the state again
		}
	}()
	if !b.running {
		return nil // start takes the state as a whole
	}
	if old == nil {
		groups = true
		return b.replace(new)
	}
	affected := b.policies.follow(new, changes)
	if len(affected) > 0 {
		b.types.policiesChanged()
	}
	forget, members := false, false
	for _, c := range changes {
		switch e := c.Entity().(type) {
		case *meta.Queue:
			if was, ok := c.Before.(*meta.Queue); ok && !c.Deleted() && (was.Leader != e.Leader || was.Generation != e.Generation) {
				b.leaders.Change(was, e, new.Index())
			} else {
				b.applyQueue(e, c.Deleted())
			}
		case *meta.ReplicaGroup:
			groups = true
		case *meta.Node:
			members = true
			if !c.Deleted() && b.cluster.Ended(e) { // a node that is removed learns that from others
				ending = append(ending, b.usage.endOwners())
			}
		case *meta.User:
			forget = forget || !c.Created()
			if c.Deleted() {
				ending = append(ending, b.usage.end(usersVictims(e.Name)))
			}
		case *meta.VHost:
			if c.Deleted() {
				ending = append(ending, b.usage.end(vhostsVictims(e.Name)))
			}
		case *meta.TopicPermission:
			if c.Created() {
				b.topicPermissions.Add(1)
			} else if c.Deleted() {
				b.topicPermissions.Add(-1)
			}
		}
		b.usage.follow(c)
		b.routes.change(c)
	}
	for vhost, matters := range affected {
		b.policies.reconfigure(b.engines.all(), vhost, matters)
		b.routes.applyPolicies(new, vhost, matters)
	}
	if forget {
		b.credentials.forget()
	}
	if members {
		b.cluster.Follow(new)
		b.reviewPolicies(new)
	}
	b.routes.publish()
	b.events.StateChanged(changes)
	b.leaders.Review(new)
	return ending
}

func (b *Broker) applyQueue(q *meta.Queue, deleted bool) {
	if deleted {
		if b.leaders.Drop(q) && q.Type != meta.TypeStore {
			b.stats.deleted.Add(1)
		}
	} else {
		b.leaders.Start(q)
		b.dropOrphan(q)
	}
}

// replace makes a state take effect that has no known difference to the one before. It returns which connections must end.
func (b *Broker) replace(s *meta.State) (ending []victims) {
	before := b.State()
	for v := range before.VHosts() {
		if s.VHost(v.Name) == nil {
			ending = append(ending, b.usage.end(vhostsVictims(v.Name)))
		}
	}
	for u := range before.Users() {
		if s.User(u.Name) == nil {
			ending = append(ending, b.usage.end(usersVictims(u.Name)))
		}
	}
	if n := s.Node(b.opts.NodeID); n != nil && b.cluster.Ended(n) {
		ending = append(ending, b.usage.endOwners())
	}
	b.cluster.Follow(s)
	b.credentials.forget()
	for q := range before.AllQueues() {
		if s.QueueByID(q.ID) == nil {
			b.applyQueue(q, true)
		}
	}
	b.policies.compileAll(s)
	b.types.policiesChanged()
	for q := range s.AllQueues() {
		was := before.QueueByID(q.ID)
		// It may have been away, and be back.
		if was != nil && (was.Leader != q.Leader || was.Group != 0 && (was.Generation != q.Generation || was.Returns() != q.Returns())) {
			b.leaders.Change(was, q, s.Index())
		} else {
			b.applyQueue(q, false)
		}
	}
	b.leaders.Review(s)
	queues := b.engines.all()
	for v := range s.VHosts() {
		b.policies.reconfigure(queues, v.Name, everything)
	}
	b.rebuild(s)
	return ending
}

// rebuild makes anew what is derived from the state, apart from the engines.
func (b *Broker) rebuild(s *meta.State) {
	b.topicPermissions.Store(countTopicPermissions(s))
	b.usage.rebuild(s)
	b.routes.rebuild(s)
	b.routes.publish()
	b.events.RoutesChanged()
}

// victims are connections that must end because their vhost or user is gone, or their exclusive queues are.
type victims struct {
	match  func(id uint64, vhost, user string) bool
	reason string
}

func vhostsVictims(name string) victims {
	return victims{
		match:  func(_ uint64, vhost, _ string) bool { return vhost == name },
		reason: fmt.Sprintf("vhost '%s' is deleted", name),
	}
}

func usersVictims(name string) victims {
	return victims{
		match:  func(_ uint64, _, user string) bool { return user == name },
		reason: fmt.Sprintf("user '%s' is deleted", name),
	}
}

// end marks the connections, so that those that the server does not know yet end as well.
func (u *usage) end(v victims) victims {
	u.revoke(wire.Errorf(wire.ConnectionForced, "%s", v.reason), v.match)
	return v
}

// endOwners ends the connections that had exclusive queues, because the cluster has ended the run of this node.
func (u *usage) endOwners() victims {
	return u.end(victims{match: u.owning(), reason: "the cluster took this node for dead and deleted exclusive queues"})
}
