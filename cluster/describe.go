package cluster

import (
	"cmp"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
)

// FindQueue finds a queue to publish to, without checking any permission. Errors: 404, 541.
func (a *Access) FindQueue(name string) (queue.Handle, error) {
	_, h, err := a.broker.finder.needQueue(resource{kindQueue, name, a.vhost})
	return h, err
}

// QueuePlace is a queue's definition with the names of its nodes, as operators see them.
type QueuePlace struct {
	*meta.Queue
	LeaderName    string // empty while there is none
	PreferredName string // of a replicated queue: the member that leads when all are healthy
	MemberNames   []string
}

// LocateQueue returns where a queue is, without checking any permission. Errors: 404.
func (a *Access) LocateQueue(name string) (QueuePlace, error) {
	state := a.broker.State()
	q := state.Queue(a.vhost, CleanName(name))
	if q == nil {
		return QueuePlace{}, errNotFound(resource{kindQueue, CleanName(name), a.vhost})
	}
	return a.broker.locate(q), nil
}

// nodeName returns the name under which users know the node with this id.
func (b *Broker) nodeName(id string) string {
	if n := b.State().Node(id); n != nil {
		return cmp.Or(n.DisplayName, id)
	}
	return id
}

func (b *Broker) locate(q *meta.Queue) QueuePlace {
	p, members := QueuePlace{Queue: q, LeaderName: b.nodeName(b.leaders.LeaderOf(q))}, []string{q.Leader}
	if g := b.State().ReplicaGroup(q.Group); g != nil {
		members, p.PreferredName = g.Members, b.nodeName(g.Preferred)
	}
	for _, id := range members {
		p.MemberNames = append(p.MemberNames, b.nodeName(id))
	}
	return p
}

// BindingArguments returns the encoded arguments of each binding with the ends and the key of s. It
// needs the permissions for such a binding. Errors: 403.
func (a *Access) BindingArguments(kind meta.DestinationKind, s BindingSpec) (list [][]byte, err error) {
	want := a.binding(kind, s)
	if err := a.checkEnds(want); err != nil {
		return nil, err
	}
	for b := range a.broker.State().BindingsTo(a.vhost, kind, want.Destination) {
		if b.Source == want.Source && b.RoutingKey == want.RoutingKey {
			list = append(list, b.Arguments)
		}
	}
	return list, nil
}
