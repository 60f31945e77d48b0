package meta

import (
	"bytes"
	"cmp"
)

// DeclareExchange creates an exchange, or returns the existing one for the caller to compare. An
// existing exchange changes in one case only: if it is equivalent but predates sequencers, it gets
// the command's Sequencer. Errors: ErrNoVHost, ErrOwnerEnded, ErrNoNode,
// ErrNoReplicaGroup.
type DeclareExchange struct {
	Exchange Exchange
	// Group is the replica group for the store and the sequencer of a durable exchange, 0 for none.
	Group uint64
}

// DeleteExchange deletes an exchange with its bindings. Errors: ErrNoExchange; with IfUnused
// ErrExchangeInUse when it is the source of a binding.
type DeleteExchange struct {
	VHost, Name string
	IfUnused    bool
	// Shelve is DeleteQueue.Shelve for the delayed messages of the exchange, if it has a store for them.
	Shelve int64
}

// DeclareQueue creates a queue, or returns the existing one for the caller to compare. Queue.ID is
// ignored: a new queue gets an id that was never used. Errors: ErrNoVHost, ErrOwnerEnded,
// ErrNoNode, ErrNoReplicaGroup.
type DeclareQueue struct{ Queue Queue }

// DeleteQueue deletes a queue and its bindings. ID must match, so that a delayed command does not
// delete a redeclared queue. Errors: ErrNoQueue.
type DeleteQueue struct {
	VHost, Name string
	ID          uint64
	// Shelve, if not 0, leaves a shelf. It is for how many milliseconds the deletion can be undone.
	Shelve int64
}

// Bind creates a binding unless it exists. Errors: ErrNoVHost, ErrNoExchange or ErrNoQueue, in a
// *NameError that names the missing end. The source is checked first.
type Bind struct{ Binding Binding }

// Unbind deletes a binding if it exists. An auto-delete exchange that loses its last outgoing
// binding is deleted too, which may cascade.
type Unbind struct{ Binding Binding }

// needRunning refuses an owner that is not the current run of its node: what it declared would
// never be dropped.
func needRunning(t *txn, o Owner) error {
	if o == (Owner{}) {
		return nil
	}
	if run, ok := find(t.nodes, o.Node); !ok || o.Incarnation == 0 || run.Incarnation != o.Incarnation || run.Ended {
		return &NameError{Err: ErrOwnerEnded, Name: o.Node}
	}
	return nil
}

func needExchange(t *txn, vhost, name string) error {
	if _, ok := find(t.exchanges, vhost, name); !ok {
		return &NameError{Err: ErrNoExchange, VHost: vhost, Name: name}
	}
	return nil
}

func (c DeclareExchange) apply(t *txn) (Result, error) {
	x := &c.Exchange
	if err := cmp.Or(needName("exchange", x.Name), needVHost(t, x.VHost)); err != nil {
		return Result{}, err
	}
	if old, ok := find(t.exchanges, x.VHost, x.Name); ok {
		if x.Sequencer == "" || old.Sequencer != "" || old.Owner != x.Owner || old.Type != x.Type || !bytes.Equal(old.Arguments, x.Arguments) {
			return Result{Exchange: old}, nil
		}
		if err := needHomes(t, x.Sequencer); err != nil {
			return Result{}, err
		}
		sequenced := *old
		sequenced.Sequencer = x.Sequencer
		t.replaceExchange(old, &sequenced)
		t.putOwn(sequenced.sequencer(), 0)
		return Result{Exchange: &sequenced}, nil
	}
	if err := cmp.Or(needRunning(t, x.Owner), needHomes(t, x.Leader, x.Sequencer)); err != nil {
		return Result{}, err
	}
	if c.Group != 0 {
		if _, err := needReplicaGroup(t, c.Group); err != nil {
			return Result{}, err
		}
	}
	x.Renewed = false // it may be a copy of another cluster's exchange
	t.putExchange(x)
	t.putOwn(x.store(), c.Group)
	t.putOwn(x.sequencer(), c.Group)
	return Result{Created: true, Exchange: x}, nil
}

func (c DeleteExchange) apply(t *txn) (Result, error) {
	x, ok := find(t.exchanges, c.VHost, c.Name)
	if !ok {
		return Result{}, &NameError{Err: ErrNoExchange, VHost: c.VHost, Name: c.Name}
	}
	if c.IfUnused && anyUnder(t.bindings, key(c.VHost, c.Name)) {
		return Result{}, &NameError{Err: ErrExchangeInUse, VHost: c.VHost, Name: c.Name}
	}
	if store, ok := find(t.queues, x.VHost, x.StoreName()); ok && c.Shelve != 0 && store.Role() == RoleDelay {
		t.shelveExchange(x, store, c.Shelve)
	} else {
		t.drop(x)
	}
	return Result{}, nil
}

func (c DeclareQueue) apply(t *txn) (Result, error) {
	q := &c.Queue
	if q.HoldsRecords() {
		return t.declareRecords(q)
	}
	if err := cmp.Or(needName("queue", q.Name), needVHost(t, q.VHost)); err != nil {
		return Result{}, err
	}
	if old, ok := find(t.queues, q.VHost, q.Name); ok {
		return Result{Queue: old}, nil
	}
	if err := cmp.Or(needRunning(t, q.Owner), needHomes(t, q.Leader)); err != nil {
		return Result{}, err
	}
	if q.Group != 0 || q.IsStream() {
		if err := needGroupFor(t, q, q.Group); err != nil {
			return Result{}, err
		}
	}
	t.lastQueue++
	q.ID = t.lastQueue
	t.putQueue(q)
	return Result{Created: true, Queue: q}, nil
}

func (c DeleteQueue) apply(t *txn) (Result, error) {
	q, ok := find(t.queues, c.VHost, c.Name)
	if !ok || q.ID != c.ID {
		return Result{}, &NameError{Err: ErrNoQueue, VHost: c.VHost, Name: c.Name}
	}
	if c.Shelve != 0 {
		t.shelve(q, c.Shelve)
	} else {
		t.drop(q)
	}
	return Result{}, nil
}

func (c Bind) apply(t *txn) (Result, error) {
	b := &c.Binding
	if err := cmp.Or(needVHost(t, b.VHost), needExchange(t, b.VHost, b.Source)); err != nil {
		return Result{}, err
	}
	if b.DestinationKind == ToExchange {
		if err := needExchange(t, b.VHost, b.Destination); err != nil {
			return Result{}, err
		}
	} else if q, ok := find(t.queues, b.VHost, b.Destination); !ok || q.Type == TypeStore {
		return Result{}, &NameError{Err: ErrNoQueue, VHost: b.VHost, Name: b.Destination}
	}
	t.setRenewed(b.VHost, b.Source, false)
	return Result{Created: t.putBinding(b)}, nil
}

func (c Unbind) apply(t *txn) (Result, error) {
	b := &c.Binding
	if !t.takeBinding(b) {
		return Result{}, nil
	}
	if x := t.unbound(b.VHost, b.Source); x != nil {
		t.drop(x)
	}
	return Result{}, nil
}
