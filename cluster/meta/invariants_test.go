package meta

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestInvariantsCanFail(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	owned, quorum := queue("owned"), queue("quorum")
	owned.Queue.Owner = Owner{Node: "n1", Incarnation: 1}
	g := m.ok(DeclareReplicaGroup{Members: []string{"n1"}, Preferred: "n1", Size: 1}).Group
	quorum.Queue.place("", g.ID)
	q, replicated, b := m.ok(owned).Queue, m.ok(quorum).Queue, toQueue("amq.topic", "owned", "key")
	m.ok(Bind{b})
	old := m.state()
	for rule, spoil := range map[string]func(*txn){
		"the version do not go back": func(t *txn) { t.version-- },
		"no id is assigned twice":    func(t *txn) { t.lastQueue-- },
		"by an id of its own":        func(t *txn) { t.putQueue(&Queue{ID: q.ID, VHost: "/", Name: "twin"}) },
		"a queue is in a vhost":      func(t *txn) { remove(t, t.vhosts, key("/")) },
		"not both":                   func(t *txn) { t.lead(replicated, "n1", Owner{}) },
		"a queue's group exists":     func(t *txn) { remove(t, t.replicaGroups, g.key()) },
		"queuesByID has no other":    func(t *txn) { t.queuesByID.Insert(idKey(nil, 99), q) },
		"queues of each leader":      func(t *txn) { t.count(q, 1) },
		"queues of each group":       func(t *txn) { t.count(replicated, -1) },
		"found by its owner":         func(t *txn) { t.owned.Delete(q.ownedKey()) },
		"an owner is a current run":  func(t *txn) { put(t, t.nodes, &Node{Name: "n1", Incarnation: 2}) },
		"an exchange is in a vhost":  func(t *txn) { t.putExchange(&Exchange{VHost: "other", Name: "x"}) },
		"owned has no other":         func(t *txn) { t.owned.Insert(key("n2"), q) },
		"both ends of a binding":     func(t *txn) { t.takeQueue(q) },
		"found by its destination":   func(t *txn) { t.bindingsTo.Delete(b.destinationKey()) },
		"bindingsTo has no other":    func(t *txn) { remove(t, t.bindings, b.key()) },
		"id has been assigned":       func(t *txn) { put(t, t.replicaGroups, &ReplicaGroup{ID: 2}) },
		"one is preferred":           func(t *txn) { put(t, t.replicaGroups, &ReplicaGroup{ID: g.ID, Members: g.Members}) },
		"members are nodes":          func(t *txn) { t.changeReplicaGroup(g, []string{"n2"}) },
		"hash is the sum":            func(t *txn) { remove(t, t.users, key("guest")) },
	} {
		next := newTxn(old)
		spoil(next)
		m.fsm.uncheckedStates = 0
		testchecks.Breaks(t, rule, func() { m.fsm.publish(old, next.commit(old.index+1), nil) })
	}
}
