package meta

import (
	"fmt"
	"slices"
	"unique"

	"github.com/brokerd/brokerd/internal/sorted"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// ManagedBy returns the owner whose files of definitions manage e, or "" if it has none. Read it from
// a State: an entity that was kept from a Change may name an earlier owner.
//
// A command that creates an entity stores its owner. One that replaces an entity keeps the owner
// unless it names another, so a policy that is changed by hand is still managed. A declaration of what
// exists changes nothing. Only SetManagedBy and a deletion leave an entity without its owner.
func ManagedBy(e Entity) string {
	if field := managedBy(e); field != nil {
		return *field
	}
	return ""
}

// managedBy returns the field ManagedBy of e, or nil if no file can define such an entity.
func managedBy(entity Entity) *string {
	switch e := entity.(type) {
	case *VHost:
		return &e.ManagedBy
	case *User:
		return &e.ManagedBy
	case *Permission:
		return &e.ManagedBy
	case *TopicPermission:
		return &e.ManagedBy
	case *Policy:
		return &e.ManagedBy
	case *Parameter:
		return &e.ManagedBy
	case *Exchange:
		return &e.ManagedBy
	case *Queue:
		return &e.ManagedBy
	case *Binding:
		return &e.ManagedBy
	}
	return nil
}

// sharedName decodes the name of an owner, which may have many thousands of entities.
func sharedName(name []byte) string {
	if len(name) == 0 {
		return ""
	}
	return unique.Make(string(name)).Value()
}

// putManaged is put for an entity from a command. It keeps the owner, unless next names one.
func putManaged[T Entity](t *txn, m *sorted.Txn[T], next T) (created bool) {
	if old, ok := m.Get(next.key()); ok && ManagedBy(next) == "" {
		*managedBy(next) = ManagedBy(old)
	}
	return put(t, m, next)
}

// storesManagedBy reports whether c names or removes an owner.
func storesManagedBy(c Command) bool {
	switch c := c.(type) {
	case SetManagedBy:
		return true
	case PutVHost:
		return c.VHost.ManagedBy != ""
	case PutUser:
		return c.User.ManagedBy != ""
	case SetPermission:
		return c.Permission.ManagedBy != ""
	case SetTopicPermission:
		return c.TopicPermission.ManagedBy != ""
	case PutPolicy:
		return c.Policy.ManagedBy != ""
	case PutParameter:
		return c.Parameter.ManagedBy != ""
	case DeclareExchange:
		return c.Exchange.ManagedBy != ""
	case DeclareQueue:
		return c.Queue.ManagedBy != ""
	case Bind:
		return c.Binding.ManagedBy != ""
	}
	return false
}

// SetManagedBy gives an existing object to an owner, or releases it if Name is "". Only the identity
// of Object counts: its names, and for a binding also its arguments. Errors: ErrNoObject, and
// ErrInvalidArgument for a kind that no file can define.
type SetManagedBy struct {
	Object Entity
	Name   string
}

func (c SetManagedBy) apply(t *txn) (Result, error) {
	switch e := c.Object.(type) {
	case *VHost:
		return manage(t, t.vhosts, e, c.Name, "", e.Name)
	case *User:
		return manage(t, t.users, e, c.Name, "", e.Name)
	case *Permission:
		return manage(t, t.permissions, e, c.Name, e.VHost, e.User)
	case *TopicPermission:
		return manage(t, t.topicPermissions, e, c.Name, e.VHost, e.User)
	case *Policy:
		return manage(t, t.policies, e, c.Name, e.VHost, e.Name)
	case *Parameter:
		return manage(t, t.parameters, e, c.Name, e.VHost, e.Name)
	case *Exchange:
		return manage(t, t.exchanges, e, c.Name, e.VHost, e.Name)
	case *Queue:
		if t.isInternal(e) {
			return Result{}, &NameError{Err: ErrNoObject, VHost: e.VHost, Name: e.Name}
		}
		return manage(t, t.queues, e, c.Name, e.VHost, e.Name)
	case *Binding:
		return manage(t, t.bindings, e, c.Name, e.VHost, e.Destination)
	}
	return Result{}, fmt.Errorf("%w: no file can define such an object", ErrInvalidArgument)
}

// isInternal reports whether the queue with the name of q is a store, a shelf or a stream of records.
func (t *txn) isInternal(q *Queue) bool {
	stored, ok := t.queues.Get(q.key())
	return ok && (stored.Type == TypeStore || stored.Hidden())
}

// manage sets the owner of the entity with the identity of object. vhost and name are for the error.
func manage[E any, T interface {
	*E
	Entity
}](t *txn, m *sorted.Txn[T], object T, owner, vhost, name string) (Result, error) {
	old, ok := m.Get(object.key())
	if !ok {
		return Result{}, &NameError{Err: ErrNoObject, VHost: vhost, Name: name}
	}
	if ManagedBy(old) == owner {
		return Result{}, nil
	}
	next := T(new(*old))
	*managedBy(next) = owner
	switch e := Entity(next).(type) {
	case *Queue:
		t.replaceQueue(Entity(old).(*Queue), e)
	case *Exchange:
		t.replaceExchange(Entity(old).(*Exchange), e)
	case *Binding:
		put(t, t.bindings, e)
		t.bindingsTo.Insert(e.destinationKey(), e)
	default:
		put(t, m, next)
	}
	t.changes[len(t.changes)-1].onlyManagedBy = true
	return Result{}, nil
}

// withEffect omits the changes of an owner alone. Nothing that a node derives from the state depends
// on owners, so no follower has to tell such a change from one that must restart a link or add a route.
// The result is nil only if changes is.
func withEffect(changes []Change) []Change {
	idle := func(c Change) bool { return c.onlyManagedBy }
	if !slices.ContainsFunc(changes, idle) {
		return changes
	}
	return slices.DeleteFunc(slices.Clone(changes), idle)
}

func (c SetManagedBy) encode() *metav1.Command {
	var bare Entity
	switch e := c.Object.(type) {
	case *VHost:
		bare = &VHost{Name: e.Name, ManagedBy: c.Name}
	case *User:
		bare = &User{Name: e.Name, ManagedBy: c.Name}
	case *Permission:
		bare = &Permission{VHost: e.VHost, User: e.User, ManagedBy: c.Name}
	case *TopicPermission:
		bare = &TopicPermission{VHost: e.VHost, User: e.User, Exchange: e.Exchange, ManagedBy: c.Name}
	case *Policy:
		bare = &Policy{VHost: e.VHost, Name: e.Name, Operator: e.Operator, ManagedBy: c.Name}
	case *Parameter:
		bare = &Parameter{VHost: e.VHost, Component: e.Component, Name: e.Name, ManagedBy: c.Name}
	case *Exchange:
		bare = &Exchange{VHost: e.VHost, Name: e.Name, ManagedBy: c.Name}
	case *Queue:
		bare = &Queue{VHost: e.VHost, Name: e.Name, ManagedBy: c.Name}
	case *Binding:
		b := *e
		b.ManagedBy = c.Name
		bare = &b
	}
	return &metav1.Command{Kind: &metav1.Command_SetManagedBy{SetManagedBy: recordOf(bare)}}
}

// decodeSetManagedBy leaves Object nil for a record of another kind, which apply refuses.
func decodeSetManagedBy(m *metav1.SnapshotRecord) SetManagedBy {
	var object Entity
	switch k := m.GetKind().(type) {
	case *metav1.SnapshotRecord_Vhost:
		object = decodeVHost(k.Vhost)
	case *metav1.SnapshotRecord_User:
		object = decodeUser(k.User)
	case *metav1.SnapshotRecord_Permission:
		object = decodePermission(k.Permission)
	case *metav1.SnapshotRecord_TopicPermission:
		object = decodeTopicPermission(k.TopicPermission)
	case *metav1.SnapshotRecord_Policy:
		object = decodePolicy(k.Policy)
	case *metav1.SnapshotRecord_Parameter:
		object = decodeParameter(k.Parameter)
	case *metav1.SnapshotRecord_Exchange:
		object = decodeExchange(k.Exchange)
	case *metav1.SnapshotRecord_Queue:
		object = decodeQueue(k.Queue)
	case *metav1.SnapshotRecord_Binding:
		object = decodeBinding(k.Binding)
	}
	return SetManagedBy{Object: object, Name: ManagedBy(object)}
}
