package meta

import (
	"cmp"
	"iter"

	"github.com/brokerd/brokerd/internal/sorted"
)

// State is the metadata as it was after one entry of the Raft log. It never changes; all methods
// may be called from any goroutine. Entities that it returns must not be written to. Iterators go
// in key order: by vhost, then by name, bytewise.
type State struct {
	index uint64 // of the last entry with commands
	scalars

	vhosts           sorted.Tree[*VHost]           // name
	users            sorted.Tree[*User]            // name
	permissions      sorted.Tree[*Permission]      // vhost, user
	topicPermissions sorted.Tree[*TopicPermission] // vhost, user, exchange
	exchanges        sorted.Tree[*Exchange]        // vhost, name
	queues           sorted.Tree[*Queue]           // vhost, name
	queuesByID       sorted.Tree[*Queue]           // id; the values of queues, but no shelves
	bindings         sorted.Tree[*Binding]         // vhost, source, kind, destination, routing key, digest
	bindingsTo       sorted.Tree[*Binding]         // vhost, kind, destination, source, routing key, digest; same values
	owned            sorted.Tree[Entity]           // queues and exchanges with an Owner, see ownedKey
	policies         sorted.Tree[*Policy]          // vhost, kind, name
	parameters       sorted.Tree[*Parameter]       // vhost, component, name
	nodes            sorted.Tree[*Node]            // name
	// node id -> number of queues that it leads, never 0
	led           sorted.Tree[int]
	stores        sorted.Tree[int]           // like led, but only the queues of TypeStore
	replicaGroups sorted.Tree[*ReplicaGroup] // id
	grouped       sorted.Tree[int]           // id of a replica group: number of its queues, never 0
	assignments   sorted.Tree[*Assignment]   // kind, vhost, name
}

// scalars are the fields of a State that a txn copies by value.
type scalars struct {
	lastQueue   uint64 // greatest id ever assigned to a queue or vhost
	lastGroup   uint64 // greatest id of a replica group ever assigned
	term        uint64 // of the last entry; 0 if the state comes from a snapshot
	hash        uint64 // sum of the entityHash of all entities
	version     uint32 // highest version of any command applied so far
	initialized bool   // Initialize was applied
	clusterID   string // "" if the cluster was not given one

	behaviour Release // 0 before FeatureLevels; see Behaviour
	closedBy  string  // see ClosedBy

	migration *Migration // nil if there has been none
	pairing   *Pairing   // likewise
}

func newState() *State { return &State{scalars: scalars{version: 1}} }

// Index returns the Raft index of the last applied entry with commands. Raft's internal entries do
// not count, so it may stay below the commit index indefinitely.
func (s *State) Index() uint64 { return s.index }

// Deleted reports whether a queue with this id existed and was deleted.
func (s *State) Deleted(id uint64) bool { return id <= s.lastQueue && s.QueueByID(id) == nil }

// Initialized reports whether Initialize was applied.
func (s *State) Initialized() bool { return s.initialized }

// ClusterID returns the id of the cluster, or "" if it has none yet.
func (s *State) ClusterID() string { return s.clusterID }

// LastingID is ClusterID, but the same in both clusters of a pair.
func (s *State) LastingID() string { return cmp.Or(s.Pairing().Founder, s.clusterID) }

func get[T any](t sorted.Tree[T], parts ...string) T {
	var buf [keySpace]byte
	v, _ := t.Get(appendKey(buf[:0], parts...))
	return v
}

// VHost returns a vhost, or nil if there is none.
func (s *State) VHost(name string) *VHost { return get(s.vhosts, name) }

// VHosts yields all vhosts.
func (s *State) VHosts() iter.Seq[*VHost] { return sorted.Under(s.vhosts, nil) }

// User returns a user, or nil if there is none.
func (s *State) User(name string) *User { return get(s.users, name) }

// Users yields all users.
func (s *State) Users() iter.Seq[*User] { return sorted.Under(s.users, nil) }

// Permission returns what user may do in vhost, or nil if there is no entry.
func (s *State) Permission(user, vhost string) *Permission { return get(s.permissions, vhost, user) }

// Permissions yields all permissions by vhost and user.
func (s *State) Permissions() iter.Seq[*Permission] { return sorted.Under(s.permissions, nil) }

// PermissionsIn yields the permissions in a vhost.
func (s *State) PermissionsIn(vhost string) iter.Seq[*Permission] {
	return sorted.Under(s.permissions, key(vhost))
}

// TopicPermission returns the restriction of user on an exchange, or nil if there is none.
func (s *State) TopicPermission(user, vhost, exchange string) *TopicPermission {
	return get(s.topicPermissions, vhost, user, exchange)
}

// TopicPermissions yields all topic permissions by vhost, user and exchange.
func (s *State) TopicPermissions() iter.Seq[*TopicPermission] {
	return sorted.Under(s.topicPermissions, nil)
}

// TopicPermissionsIn yields the topic permissions in a vhost.
func (s *State) TopicPermissionsIn(vhost string) iter.Seq[*TopicPermission] {
	return sorted.Under(s.topicPermissions, key(vhost))
}

// Exchange returns an exchange, or nil if there is none.
func (s *State) Exchange(vhost, name string) *Exchange { return get(s.exchanges, vhost, name) }

// Exchanges yields all exchanges.
func (s *State) Exchanges() iter.Seq[*Exchange] { return sorted.Under(s.exchanges, nil) }

// ExchangesIn yields the exchanges of a vhost.
func (s *State) ExchangesIn(vhost string) iter.Seq[*Exchange] {
	return sorted.Under(s.exchanges, key(vhost))
}

// NumExchanges returns the number of exchanges in all vhosts.
func (s *State) NumExchanges() int { return s.exchanges.Len() }

// Queue returns a queue, or nil if there is none. It does not find the stores of exchanges.
func (s *State) Queue(vhost, name string) *Queue {
	if q := s.AnyQueue(vhost, name); q != nil && q.Type != TypeStore {
		return q
	}
	return nil
}

// AnyQueue is Queue, but finds the stores of exchanges, too.
func (s *State) AnyQueue(vhost, name string) *Queue {
	if q := get(s.queues, vhost, name); q != nil && !q.Hidden() {
		return q
	}
	return nil
}

// QueueByID returns the queue with an id, nil if it is gone.
func (s *State) QueueByID(id uint64) *Queue {
	var buf [8]byte
	q, _ := s.queuesByID.Get(idKey(buf[:0], id))
	return q
}

// Queues yields all queues but the stores of exchanges.
func (s *State) Queues() iter.Seq[*Queue] { return visible(sorted.Under(s.queues, nil)) }

// QueuesIn yields the queues of a vhost but the stores of exchanges.
func (s *State) QueuesIn(vhost string) iter.Seq[*Queue] {
	return visible(sorted.Under(s.queues, key(vhost)))
}

// SameQueues reports, in constant time, whether no queue changed between the two states.
func (s *State) SameQueues(as *State) bool { return s.queues == as.queues }

// AllQueues yields all queues, with the stores of exchanges.
func (s *State) AllQueues() iter.Seq[*Queue] {
	return except(sorted.Under(s.queues, nil), (*Queue).Hidden)
}

// visible leaves out the stores of exchanges and the streams of records.
func visible(all iter.Seq[*Queue]) iter.Seq[*Queue] {
	return except(all, (*Queue).internal)
}

// internal reports whether q is in no list.
func (q *Queue) internal() bool { return q.Type == TypeStore || q.HoldsRecords() }

// NumQueues returns the number of queues in all vhosts, with the stores of exchanges.
func (s *State) NumQueues() int {
	if g := s.RecordGroup(); g != nil {
		return s.queuesByID.Len() - s.QueuesInGroup(g.ID)
	}
	return s.queuesByID.Len()
}

// Binding returns the stored binding with the identity of b, or nil if there is none.
func (s *State) Binding(b *Binding) *Binding {
	v, _ := s.bindings.Get(b.Key())
	return v
}

// Bindings yields all bindings, by vhost, source, and destination. The implicit ones of the default
// exchange are not stored.
func (s *State) Bindings() iter.Seq[*Binding] { return sorted.Under(s.bindings, nil) }

// BindingsIn yields the bindings of a vhost.
func (s *State) BindingsIn(vhost string) iter.Seq[*Binding] {
	return sorted.Under(s.bindings, key(vhost))
}

// BindingsFrom yields the bindings that start at an exchange.
func (s *State) BindingsFrom(vhost, source string) iter.Seq[*Binding] {
	return sorted.Under(s.bindings, key(vhost, source))
}

// BindingsTo yields the bindings that lead to a queue or exchange.
func (s *State) BindingsTo(vhost string, kind DestinationKind, destination string) iter.Seq[*Binding] {
	return sorted.Under(s.bindingsTo, key(vhost, kind.key(), destination))
}

// NumBindings returns the number of bindings in all vhosts.
func (s *State) NumBindings() int { return s.bindings.Len() }

// Policy returns a policy, or an operator policy, or nil if there is none.
func (s *State) Policy(vhost, name string, operator bool) *Policy {
	return get(s.policies, vhost, policyKind(operator), name)
}

// Policies yields all policies, by vhost, operator policies first, and name.
func (s *State) Policies() iter.Seq[*Policy] { return sorted.Under(s.policies, nil) }

// PoliciesIn yields the policies of a vhost, operator policies first.
func (s *State) PoliciesIn(vhost string) iter.Seq[*Policy] {
	return sorted.Under(s.policies, key(vhost))
}

// Parameter returns a runtime parameter, or nil if there is none. The vhost of a global one is
// empty.
func (s *State) Parameter(vhost, component, name string) *Parameter {
	return get(s.parameters, vhost, component, name)
}

// Parameters yields all runtime parameters, global ones first.
func (s *State) Parameters() iter.Seq[*Parameter] { return sorted.Under(s.parameters, nil) }

// ParametersIn yields the runtime parameters of a vhost, or the global ones for "".
func (s *State) ParametersIn(vhost string) iter.Seq[*Parameter] {
	return sorted.Under(s.parameters, key(vhost))
}

// Node returns a node by its id, nil if it was never announced or started, or was removed.
func (s *State) Node(name string) *Node { return get(s.nodes, name) }

// Nodes yields all nodes by their ids.
func (s *State) Nodes() iter.Seq[*Node] { return sorted.Under(s.nodes, nil) }

// QueuesLedBy returns the number of queues of which a node is the Leader, without the stores of
// exchanges. It costs two look-ups.
func (s *State) QueuesLedBy(node string) int { return get(s.led, node) - get(s.stores, node) }

// AllQueuesLedBy is QueuesLedBy with the stores of exchanges. It costs one look-up.
func (s *State) AllQueuesLedBy(node string) int { return get(s.led, node) }

// ReplicaGroup returns a replica group, or nil if there is none with this id.
func (s *State) ReplicaGroup(id uint64) *ReplicaGroup {
	var buf [8]byte
	g, _ := s.replicaGroups.Get(idKey(buf[:0], id))
	return g
}

// ReplicaGroups yields all replica groups but the RecordGroup, by their ids.
func (s *State) ReplicaGroups() iter.Seq[*ReplicaGroup] {
	return except(sorted.Under(s.replicaGroups, nil), func(g *ReplicaGroup) bool { return IsRecordGroup(g.ID) })
}

// QueuesInGroup returns the number of queues of a replica group. It costs one look-up.
func (s *State) QueuesInGroup(id uint64) int {
	var buf [8]byte
	n, _ := s.grouped.Get(idKey(buf[:0], id))
	return n
}

// OnlyOn reports whether node holds the only copy of q.
func (s *State) OnlyOn(q *Queue, node string) bool {
	if q.Group == 0 {
		return q.Leader == node
	}
	g := s.ReplicaGroup(q.Group)
	return g != nil && g.aloneOn(node)
}

// QueuesPreferring returns the number of quorum queues whose preferred leader is node.
func (s *State) QueuesPreferring(node string) (n int) {
	for g := range s.ReplicaGroups() {
		if g.Preferred == node {
			n += s.QueuesInGroup(g.ID)
		}
	}
	return n
}
