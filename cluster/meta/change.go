package meta

// Entity is an object in the state: *VHost, *User, *Permission, *TopicPermission, *Exchange,
// *Queue, *Binding, *Policy, *Parameter, *Migration, *Pairing, *Node, *Assignment or *ReplicaGroup.
type Entity interface {
	key() []byte // in the State's tree of its type
}

// Change is one entity that was created, replaced or deleted. Its kind is the type of the entity;
// Before and After have the same type.
type Change struct {
	Before Entity // nil: created
	After  Entity // nil: deleted
	Actor  string // the user who caused the change; see Group.ProposeAs

	onlyManagedBy bool // nothing else differs; see withEffect
}

// Entity returns the new value, or the last one if it was deleted.
func (c Change) Entity() Entity {
	if c.After != nil {
		return c.After
	}
	return c.Before
}

// Created reports whether the entity is new.
func (c Change) Created() bool { return c.Before == nil }

// Deleted reports whether the entity was deleted.
func (c Change) Deleted() bool { return c.After == nil }
