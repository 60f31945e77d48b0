package meta

// Stores returns the queues that hold the state of x: its store, its sequencer, both or none.
func (s *State) Stores(x *Exchange) (list []*Queue) {
	if x.Leader == "" && x.Sequencer == "" {
		return nil
	}
	for _, name := range []string{x.StoreName(), x.SequencerName()} {
		if q := s.AnyQueue(x.VHost, name); q != nil {
			list = append(list, q)
		}
	}
	return list
}

// OnlyCopies returns the queues of which no other node has a copy, the stores of exchanges first.
func (s *State) OnlyCopies(node string) []*Queue {
	var stores, queues []*Queue
	for q := range s.AllQueues() {
		switch {
		case !s.OnlyOn(q, node):
		case q.Type == TypeStore:
			stores = append(stores, q)
		default:
			queues = append(queues, q)
		}
	}
	return append(stores, queues...)
}

// Holds describes, for operators, the contents of a queue of TypeStore.
func (q *Queue) Holds() string {
	switch {
	case q.Role() == RoleDeduplication:
		return "deduplication keys"
	case q.Role() == RoleHistory:
		return "recent history"
	}
	return "delayed messages"
}

// StorageType returns the type by which q is stored. It differs from Type only for TypeStore.
func (q *Queue) StorageType() string {
	switch {
	case q.IsStream():
		return TypeStream
	case q.Group != 0:
		return TypeQuorum
	}
	return TypeClassic
}

// place assigns q to either a leader or a replica group, and sets its type accordingly.
func (q *Queue) place(leader string, group uint64) {
	q.Leader, q.Group = leader, group
	if q.Type != TypeStore {
		q.Type = q.StorageType()
	}
}

// renewStore replaces a store whose only copy is lost with an empty one on another node. The new
// store has a new id, so that it accepts no requests in flight for the old one.
func (t *txn) renewStore(old *Queue, node string) {
	t.takeQueue(old)
	q := &Queue{VHost: old.VHost, Name: old.Name, Type: TypeStore, Durable: true, Arguments: old.Arguments, Leader: node}
	t.putOwn(q, 0)
	t.followStore(q)
}

// followStore copies the leader and the owner of q to its exchange, if q is a store with one copy.
func (t *txn) followStore(q *Queue) {
	name, ok := q.StoreOf()
	if !ok || q.Group != 0 {
		return
	}
	if x, ok := find(t.exchanges, q.VHost, name); ok {
		moved := *x
		if moved.Owner = q.Owner; q.Role() == RoleDeduplication {
			moved.Sequencer = q.Leader
		} else {
			moved.Leader = q.Leader
		}
		t.replaceExchange(x, &moved)
	}
}
