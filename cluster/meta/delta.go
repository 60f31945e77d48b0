package meta

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/internal/sorted"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// Delta is the difference between the lasting entities of two states. A standby rebuilds its
// primary's definitions from such differences.
type Delta struct {
	Base, Index  uint64   // of the two states; Base is 0 for an empty one
	Removed, Put [][]byte // records as in a snapshot
	LastID       uint64
	Behaviour    Release
	Path         Path // see Covers; 0 from a release before FeatureLasting
}

// Covers returns the path whose entities d has. It says nothing of others, so it is no proof of their
// deletion.
func (d *Delta) Covers() Path { return cmp.Or(d.Path, ThroughOldStandby) }

// LastID returns the greatest ID that a queue or vhost has had.
func (s *State) LastID() uint64 { return s.lastQueue }

// Lacking returns the definitions of s that last through p, and for which same is false. Its second
// argument is the entity of other with the same name, or nil. It is not asked about entities that the
// states share. Each entity comes after those that it needs.
func (s *State) Lacking(other *State, p Path, same func(own, its Entity) bool) (list []Entity) {
	visit := func(own, its Entity) {
		if own != its && s.Lasts(own, p) && !same(own, its) {
			list = append(list, own)
		}
	}
	eachPair(s.vhosts, other.vhosts, visit)
	eachPair(s.users, other.users, visit)
	eachPair(s.permissions, other.permissions, visit)
	eachPair(s.topicPermissions, other.topicPermissions, visit)
	eachPair(s.policies, other.policies, visit)
	eachPair(s.parameters, other.parameters, visit)
	eachPair(s.exchanges, other.exchanges, visit)
	eachPair(s.queues, other.queues, visit)
	eachPair(s.bindings, other.bindings, visit)
	return list
}

func eachPair[T Entity](own, other sorted.Tree[T], visit func(own, its Entity)) {
	if own == other {
		return
	}
	var key []byte
	for k, e := range sorted.From(own, nil) {
		key = append(key[:0], k...)
		if its, ok := other.Get(key); ok {
			visit(e, its)
		} else {
			visit(e, nil)
		}
	}
}

// Namesake returns the definition of s with the kind and the name of e, or nil.
func (s *State) Namesake(e Entity) Entity {
	switch e := e.(type) {
	case *VHost:
		return namesake(s.vhosts, e)
	case *User:
		return namesake(s.users, e)
	case *Permission:
		return namesake(s.permissions, e)
	case *TopicPermission:
		return namesake(s.topicPermissions, e)
	case *Policy:
		return namesake(s.policies, e)
	case *Parameter:
		return namesake(s.parameters, e)
	case *Exchange:
		return namesake(s.exchanges, e)
	case *Queue:
		return namesake(s.queues, e)
	case *Binding:
		return namesake(s.bindings, e)
	}
	return nil
}

func namesake[T Entity](in sorted.Tree[T], e T) Entity {
	if its, ok := in.Get(e.key()); ok {
		return its
	}
	return nil
}

// SameDefinitions reports, in constant time, whether no definition has changed between two states.
func (s *State) SameDefinitions(as *State) bool {
	return as != nil && s.vhosts == as.vhosts && s.users == as.users && s.permissions == as.permissions &&
		s.topicPermissions == as.topicPermissions && s.policies == as.policies && s.parameters == as.parameters &&
		s.exchanges == as.exchanges && s.queues == as.queues && s.bindings == as.bindings && s.behaviour == as.behaviour
}

// Since returns what has changed since old, which may be nil, among what lasts through p.
func (s *State) Since(old *State, p Path) *Delta {
	if old == nil {
		old = newState()
	}
	encode := func(from, other *State) (list [][]byte) {
		for _, e := range from.Lacking(other, p, func(_, _ Entity) bool { return false }) {
			data, _ := proto.Marshal(recordOf(e)) // it has come through the log in this form
			list = append(list, data)
		}
		return list
	}
	return &Delta{old.index, s.index, encode(old, s), encode(s, old), s.lastQueue, s.Behaviour(), p}
}

// Apply returns the state that d leads to. base is the result of the previous Delta, or nil.
func (d *Delta) Apply(base *State) (*State, error) {
	if d.Base == 0 {
		base = newState()
	}
	t, removed := newTxn(base), newTxn(newState())
	if err := removed.restoreAll(d.Removed); err != nil {
		return nil, err
	}
	for _, c := range removed.changes {
		t.take(c.After)
	}
	t.lastQueue, t.behaviour = d.LastID, d.Behaviour
	err := t.restoreAll(d.Put)
	return t.commit(d.Index), err
}

func (t *txn) restoreAll(records [][]byte) error {
	for _, data := range records {
		m := new(metav1.SnapshotRecord)
		if err := proto.Unmarshal(data, m); err != nil {
			return err
		} else if err := t.restore(m); err != nil {
			return err
		}
	}
	return nil
}

// take removes one definition, without cascades.
func (t *txn) take(entity Entity) {
	switch e := entity.(type) {
	case *VHost:
		t.vhosts.Delete(e.key())
	case *User:
		t.users.Delete(e.key())
	case *Permission:
		t.permissions.Delete(e.key())
	case *TopicPermission:
		t.topicPermissions.Delete(e.key())
	case *Policy:
		t.policies.Delete(e.key())
	case *Parameter:
		t.parameters.Delete(e.key())
	case *Exchange:
		t.takeExchange(e)
	case *Queue:
		t.takeQueue(e)
	case *Binding:
		t.takeBinding(e)
	}
}
