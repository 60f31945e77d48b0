package meta

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/sorted"
)

// checkedPerState is the average number of entities that checkInvariants visits. It skips some of
// the larger states, so that tests do not take quadratic time.
const checkedPerState = 32

// checkInvariants panics if a state that is about to be published is inconsistent. It is called if
// invariant.Checking is set. old is nil if s comes from a snapshot.
func (f *fsm) checkInvariants(old, s *State) {
	if old != nil {
		s.assert(old.index < s.index && old.version <= s.version, "the index and the version do not go back", nil)
		s.assert(old.lastQueue <= s.lastQueue && old.lastGroup <= s.lastGroup, "no id is assigned twice", nil)
	}
	if f.uncheckedStates--; f.uncheckedStates < 0 || old == nil {
		f.uncheckedStates = s.check() / checkedPerState
	}
}

// check compares the indexes, the counts and the hash with the entities, and returns their number.
func (s *State) check() int {
	owned := s.checkQueues()
	for x := range s.Exchanges() {
		s.assert(s.VHost(x.VHost) != nil, "an exchange is in a vhost", x)
		if x.Owner != (Owner{}) {
			s.checkOwned(x, x.Owner, x.ownedKey())
			owned++
		}
	}
	s.assert(owned == s.owned.Len(), "owned has no other entities", nil)
	for b := range s.Bindings() {
		bound := b.DestinationKind == ToExchange && s.Exchange(b.VHost, b.Destination) != nil ||
			b.DestinationKind != ToExchange && s.Queue(b.VHost, b.Destination) != nil
		s.assert(bound && s.Exchange(b.VHost, b.Source) != nil, "both ends of a binding exist", b)
		indexed, _ := s.bindingsTo.Get(b.destinationKey())
		s.assert(indexed == b, "a binding is found by its destination", b)
	}
	s.assert(s.bindingsTo.Len() == s.bindings.Len(), "bindingsTo has no other bindings", nil)
	for g := range s.GroupsWithRecords() {
		s.assert(g.ID <= s.lastGroup || IsRecordGroup(g.ID), "a group's id has been assigned", g)
		s.assert(slices.IsSorted(g.Members) && slices.Contains(g.Members, g.Preferred), "members are sorted, and one is preferred", g)
		s.assert(!slices.ContainsFunc(g.Members, func(m string) bool { return s.Node(m) == nil }), "members are nodes", g)
	}
	// This also finds code that writes to an entity of a published state.
	hash := hashOf(s.vhosts) + hashOf(s.users) + hashOf(s.permissions) + hashOf(s.topicPermissions) + hashOf(s.exchanges) +
		hashOf(s.queues) + hashOf(s.bindings) + hashOf(s.policies) + hashOf(s.parameters) + hashOf(s.nodes) + hashOf(s.replicaGroups)
	s.assert(hash == s.hash, "hash is the sum of the entities", nil)
	return s.exchanges.Len() + s.queues.Len() + s.bindings.Len() + s.users.Len() + s.permissions.Len() + s.policies.Len() + s.parameters.Len()
}

// checkQueues returns the number of queues with an owner.
func (s *State) checkQueues() (owned int) {
	led, stores, grouped := map[string]int{}, map[string]int{}, map[string]int{}
	for q := range s.QueuesWithRecords() {
		s.assert(q.ID <= s.lastQueue && s.QueueOrShelf(q.ID) == q, "a queue is found by an id of its own", q)
		s.assert(q.Hidden() || s.VHost(q.VHost) != nil, "a queue is in a vhost", q)
		if q.Group != 0 {
			g := s.ReplicaGroup(q.Group)
			s.assert(q.Leader == "", "a queue has a leader or a group, not both", q)
			s.assert(g != nil && g.Streams == q.IsStream(), "a queue's group exists and is of its kind", q)
			grouped[string(idKey(nil, q.Group))]++
		} else if led[string(key(q.Leader))]++; q.Type == TypeStore {
			stores[string(key(q.Leader))]++
		}
		if q.Owner != (Owner{}) {
			s.checkOwned(q, q.Owner, q.ownedKey())
			owned++
		}
	}
	s.assert(s.queuesByID.Len()+len(slices.Collect(s.Shelves())) == s.queues.Len(), "queuesByID has no other queues", nil)
	same := func(counts sorted.Tree[int], want map[string]int) bool {
		return maps.Equal(maps.Collect(sorted.From(counts, nil)), want)
	}
	s.assert(same(s.led, led) && same(s.stores, stores), "led and stores count the queues of each leader", nil)
	s.assert(same(s.grouped, grouped), "grouped counts the queues of each group", nil)
	return owned
}

func (s *State) checkOwned(e Entity, o Owner, ownedKey []byte) {
	indexed, _ := s.owned.Get(ownedKey)
	s.assert(indexed == e, "an entity is found by its owner", e)
	n := s.Node(o.Node)
	s.assert(n != nil && n.runs() && n.Incarnation == o.Incarnation, "an owner is a current run", e)
}

func hashOf[T Entity](entities sorted.Tree[T]) (sum uint64) {
	for e := range sorted.Under(entities, nil) {
		sum += entityHash(e)
	}
	return sum
}

// assert reports a broken rule, with the entity that breaks it unless that is nil.
func (s *State) assert(holds bool, rule string, e Entity) {
	if holds {
		return
	}
	if e != nil {
		rule = fmt.Sprintf("%s: %+v", rule, e)
	}
	invariant.Broken(fmt.Sprintf("the metadata at index %d breaks an invariant", s.index), errors.New(rule))
}
