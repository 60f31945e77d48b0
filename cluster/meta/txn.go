package meta

import (
	"slices"

	"github.com/brokerd/brokerd/internal/sorted"
)

// txn builds the next State and records the changes. One goroutine uses it. A command validates
// everything before it changes anything, so no rollback is needed.
//
// A map must not be changed during iteration: collect first, then change.
type txn struct {
	scalars

	vhosts           *sorted.Txn[*VHost]
	users            *sorted.Txn[*User]
	permissions      *sorted.Txn[*Permission]
	topicPermissions *sorted.Txn[*TopicPermission]
	exchanges        *sorted.Txn[*Exchange]
	queues           *sorted.Txn[*Queue]
	queuesByID       *sorted.Txn[*Queue]
	bindings         *sorted.Txn[*Binding]
	bindingsTo       *sorted.Txn[*Binding]
	owned            *sorted.Txn[Entity]
	policies         *sorted.Txn[*Policy]
	parameters       *sorted.Txn[*Parameter]
	nodes            *sorted.Txn[*Node]
	led              *sorted.Txn[int]
	stores           *sorted.Txn[int]
	replicaGroups    *sorted.Txn[*ReplicaGroup]
	grouped          *sorted.Txn[int]
	assignments      *sorted.Txn[*Assignment]

	changes []Change
}

func newTxn(s *State) *txn {
	return &txn{
		scalars:          s.scalars,
		vhosts:           s.vhosts.Txn(),
		users:            s.users.Txn(),
		permissions:      s.permissions.Txn(),
		topicPermissions: s.topicPermissions.Txn(),
		exchanges:        s.exchanges.Txn(),
		queues:           s.queues.Txn(),
		queuesByID:       s.queuesByID.Txn(),
		bindings:         s.bindings.Txn(),
		bindingsTo:       s.bindingsTo.Txn(),
		owned:            s.owned.Txn(),
		policies:         s.policies.Txn(),
		parameters:       s.parameters.Txn(),
		nodes:            s.nodes.Txn(),
		led:              s.led.Txn(),
		stores:           s.stores.Txn(),
		replicaGroups:    s.replicaGroups.Txn(),
		grouped:          s.grouped.Txn(),
		assignments:      s.assignments.Txn(),
	}
}

// commit returns the next State; the txn must not be used afterwards.
func (t *txn) commit(index uint64) *State {
	return &State{
		index:            index,
		scalars:          t.scalars,
		vhosts:           t.vhosts.Tree,
		users:            t.users.Tree,
		permissions:      t.permissions.Tree,
		topicPermissions: t.topicPermissions.Tree,
		exchanges:        t.exchanges.Tree,
		queues:           t.queues.Tree,
		queuesByID:       t.queuesByID.Tree,
		bindings:         t.bindings.Tree,
		bindingsTo:       t.bindingsTo.Tree,
		owned:            t.owned.Tree,
		policies:         t.policies.Tree,
		parameters:       t.parameters.Tree,
		nodes:            t.nodes.Tree,
		led:              t.led.Tree,
		stores:           t.stores.Tree,
		replicaGroups:    t.replicaGroups.Tree,
		grouped:          t.grouped.Tree,
		assignments:      t.assignments.Tree,
	}
}

func find[T any](t *sorted.Txn[T], parts ...string) (T, bool) {
	var buf [keySpace]byte
	return t.Get(appendKey(buf[:0], parts...))
}

// under collects what lies under a prefix, in key order.
func under[T any](t *sorted.Txn[T], prefix []byte) []T {
	return slices.Collect(sorted.Under(t.Tree, prefix))
}

func anyUnder[T any](t *sorted.Txn[T], prefix []byte) bool {
	for range sorted.Under(t.Tree, prefix) {
		return true
	}
	return false
}

// put inserts or replaces an entity, and records the change.
func put[T Entity](t *txn, m *sorted.Txn[T], v T) (created bool) {
	old, replaced := m.Insert(v.key(), v)
	if replaced {
		t.changes = append(t.changes, Change{Before: old, After: v})
	} else {
		t.changes = append(t.changes, Change{After: v})
	}
	return !replaced
}

// remove deletes an entity, records the change, and reports whether it existed.
func remove[T Entity](t *txn, m *sorted.Txn[T], k []byte) bool {
	old, ok := m.Delete(k)
	if ok {
		t.changes = append(t.changes, Change{Before: old})
	}
	return ok
}

// removeUnder removes the entities whose keys start with prefix.
func removeUnder[T Entity](t *txn, m *sorted.Txn[T], prefix []byte) {
	for _, e := range under(m, prefix) {
		remove(t, m, e.key())
	}
}

// putQueue and putExchange insert a new entity and index it.

func (t *txn) putQueue(q *Queue) {
	put(t, t.queues, q)
	if q.Shelved == nil {
		t.queuesByID.Insert(idKey(nil, q.ID), q)
	}
	t.count(q, 1)
	if q.Owner != (Owner{}) {
		t.owned.Insert(q.ownedKey(), q)
	}
}

// putOwn stores a new queue that belongs to an exchange, if it is not nil. group is its replica
// group, 0 for none.
func (t *txn) putOwn(q *Queue, group uint64) {
	if q != nil {
		if group != 0 {
			q.place("", group)
		}
		t.lastQueue++
		q.ID = t.lastQueue
		t.putQueue(q)
	}
}

func (t *txn) putExchange(x *Exchange) {
	put(t, t.exchanges, x)
	if x.Owner != (Owner{}) {
		t.owned.Insert(x.ownedKey(), x)
	}
}

// replaceQueue and replaceExchange put next in the place of old, which has the same name and id.

func (t *txn) replaceQueue(old, next *Queue) {
	if old.Owner != (Owner{}) {
		t.owned.Delete(old.ownedKey())
	}
	t.count(old, -1)
	t.putQueue(next)
}

func (t *txn) replaceExchange(old, next *Exchange) {
	if old.Owner != (Owner{}) {
		t.owned.Delete(old.ownedKey())
	}
	t.putExchange(next)
}

// lead sets the leader and the owner of a queue, and returns the updated queue. For a store it
// updates the exchange too.
func (t *txn) lead(old *Queue, node string, owner Owner) *Queue {
	q := *old
	q.Leader, q.Owner = node, owner
	t.replaceQueue(old, &q)
	t.followStore(&q)
	return &q
}

// count adds n to the queue count of the leader or the replica group of q.
func (t *txn) count(q *Queue, n int) {
	if q.Group != 0 {
		increase(t.grouped, idKey(nil, q.Group), n)
		return
	}
	increase(t.led, key(q.Leader), n)
	if q.Type == TypeStore {
		increase(t.stores, key(q.Leader), n)
	}
}

// increase adds n to a counter, and deletes the counter at 0.
func increase(counts *sorted.Txn[int], k []byte, n int) {
	old, _ := counts.Get(k)
	if n += old; n == 0 {
		counts.Delete(k)
	} else {
		counts.Insert(k, n)
	}
}

// takeQueue and takeExchange remove one entity and its indexes, without cascades.

func (t *txn) takeQueue(q *Queue) {
	remove(t, t.queues, q.key())
	t.queuesByID.Delete(idKey(nil, q.ID))
	t.count(q, -1)
	if q.Owner != (Owner{}) {
		t.owned.Delete(q.ownedKey())
	}
}

func (t *txn) takeExchange(x *Exchange) {
	remove(t, t.exchanges, x.key())
	if x.Owner != (Owner{}) {
		t.owned.Delete(x.ownedKey())
	}
}

func (t *txn) putBinding(b *Binding) (created bool) {
	if _, exists := t.bindings.Get(b.key()); exists {
		return false
	}
	// Equal names share their memory.
	if x, ok := find(t.exchanges, b.VHost, b.Source); ok {
		b.VHost, b.Source = x.VHost, x.Name
	}
	if q, ok := find(t.queues, b.VHost, b.Destination); ok {
		b.Destination = q.Name
	}
	put(t, t.bindings, b)
	t.bindingsTo.Insert(b.destinationKey(), b)
	return true
}

func (t *txn) takeBinding(b *Binding) bool {
	if !remove(t, t.bindings, b.Key()) {
		return false
	}
	t.bindingsTo.Delete(b.destinationKey())
	return true
}

// drop deletes queues and exchanges, skipping those already gone. It cascades to their bindings, to
// auto-delete exchanges that lose their last outgoing binding and are not renewed, and between an
// exchange and its internal queues.
func (t *txn) drop(victims ...Entity) {
	for len(victims) > 0 {
		e := victims[0]
		victims = victims[1:]
		var lost []*Binding
		switch e := e.(type) {
		case *Queue:
			if q, ok := find(t.queues, e.VHost, e.Name); !ok || q.ID != e.ID {
				continue
			}
			lost = under(t.bindingsTo, key(e.VHost, ToQueue.key(), e.Name))
			t.takeQueue(e)
			if name, ok := e.StoreOf(); ok {
				if x, ok := find(t.exchanges, e.VHost, name); ok {
					victims = append(victims, x)
				}
			}
		case *Exchange:
			if _, ok := find(t.exchanges, e.VHost, e.Name); !ok {
				continue
			}
			lost = under(t.bindingsTo, key(e.VHost, ToExchange.key(), e.Name))
			for _, b := range under(t.bindings, key(e.VHost, e.Name)) {
				t.takeBinding(b)
			}
			t.takeExchange(e)
			if q, ok := find(t.queues, e.VHost, e.StoreName()); ok && e.Leader != "" {
				victims = append(victims, q)
			}
			if q, ok := find(t.queues, e.VHost, e.SequencerName()); ok && e.Sequencer != "" {
				victims = append(victims, q)
			}
		}
		for i, b := range lost {
			t.takeBinding(b)
			// lost is sorted by source, so a source is finished when the next one comes.
			if i+1 == len(lost) || lost[i+1].Source != b.Source {
				switch x := t.unbound(b.VHost, b.Source); {
				case x == nil:
				case x.Renewed:
					t.setRenewed(x.VHost, x.Name, false)
				default:
					victims = append(victims, x)
				}
			}
		}
	}
}

// unbound returns the exchange if losing an outgoing binding has made it due for auto-deletion, and
// nil otherwise.
func (t *txn) unbound(vhost, source string) *Exchange {
	x, ok := find(t.exchanges, vhost, source)
	if !ok || !x.AutoDelete || anyUnder(t.bindings, key(vhost, source)) {
		return nil
	}
	return x
}

// dropVHost deletes a vhost and everything in it.
func (t *txn) dropVHost(name string) {
	in := key(name)
	for _, b := range under(t.bindings, in) {
		t.takeBinding(b)
	}
	for _, q := range under(t.queues, in) {
		t.takeQueue(q)
	}
	for _, x := range under(t.exchanges, in) {
		t.takeExchange(x)
	}
	removeUnder(t, t.topicPermissions, in)
	removeUnder(t, t.permissions, in)
	removeUnder(t, t.policies, in)
	removeUnder(t, t.parameters, in)
	t.dropParked(name)
	t.dropShelves(name)
	remove(t, t.vhosts, in)
}

// dropUser deletes a user and its permissions in all vhosts.
func (t *txn) dropUser(name string) {
	for _, v := range under(t.vhosts, nil) {
		removeUnder(t, t.topicPermissions, key(v.Name, name))
		remove(t, t.permissions, key(v.Name, name))
	}
	remove(t, t.users, key(name))
}

// predeclared are the exchanges that every vhost has from the start, beside the default exchange.
var predeclared = []Exchange{
	{Name: "amq.direct", Type: "direct", Durable: true},
	{Name: "amq.fanout", Type: "fanout", Durable: true},
	{Name: "amq.headers", Type: "headers", Durable: true},
	{Name: "amq.match", Type: "headers", Durable: true},
	{Name: "amq.rabbitmq.trace", Type: "topic", Durable: true, Internal: true},
	{Name: "amq.topic", Type: "topic", Durable: true},
}

// Predeclared returns the exchanges with which a vhost begins.
func Predeclared(vhost string) (list []*Exchange) {
	for _, x := range predeclared {
		x.VHost = vhost
		list = append(list, &x)
	}
	return list
}

// putVHost stores a vhost; a new one gets its pre-declared exchanges.
func (t *txn) putVHost(v *VHost) (created bool) {
	if old, ok := find(t.vhosts, v.Name); v.Policies != PoliciesUnsettled {
		// an operator has chosen
	} else if ok {
		v.Policies = old.Policies
	} else if t.version >= FeatureChoice {
		v.Policies = PoliciesFirst
	}
	v.ID = t.vhostID(v)
	if !putManaged(t, t.vhosts, v) {
		return false
	}
	for _, x := range Predeclared(v.Name) {
		t.putExchange(x)
	}
	return true
}
