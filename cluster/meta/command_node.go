package meta

import "fmt"

// PutNode announces a node, or replaces what is known of it, except for Incarnation and Ended, which the runs decide. Errors:
// ErrNodeNameTaken when another node has the DisplayName.
//
// A node that joins is announced before it becomes a member, so that the leader knows what it can apply.
type PutNode struct{ Node Node }

// SetDraining says whether a node is being emptied. Errors: ErrNoNode.
type SetDraining struct {
	Node     string
	Draining bool
}

// RemoveNode forgets a node, and drops what any run of it owns and the transient queues that it leads. Errors: ErrNoNode;
// ErrNodeInUse with the number of durable queues and stores of exchanges that it leads, unless Force is set: then those are
// dropped too, a store with its exchange. The sequencers of durable exchanges have no messages: another node leads them from then on.
// In replica groups another node takes its place if there is one; a group of which it is the only member counts as led by it.
type RemoveNode struct {
	Node  string
	Force bool
	// KeepExchanges has a durable exchange stay when its store is dropped. It keeps its bindings,
	// and gets an empty store on another node.
	KeepExchanges bool
}

// MoveQueue makes To the leader of the queue with this id, which may be the store of an exchange, if From is it still. A queue
// that goes with From's run without being a connection's goes with To's run then. Errors: ErrNoQueue, ErrQueueMoved, ErrNoNode,
// and ErrOwnerEnded when the queue would have to go with a run of To that is over.
//
// FromRun and ToRun are the incarnations of the nodes that prepared the move, 0 for any. If one of them has another by now the answer is
// ErrOwnerEnded: what was prepared is gone. So a command that was lost on its way does no harm after a restart.
type MoveQueue struct {
	ID             uint64
	From, To       string
	FromRun, ToRun uint64
}

// EnsureClusterID gives the cluster an id unless it has one.
type EnsureClusterID struct{ ID string }

// StartNode begins a run of a node: the result is its incarnation. What earlier runs own is dropped, with all cascades, but for what
// KeepExchanges says. Run is the number of the run, one more than the last; if it has begun already nothing changes, so that the command can
// be repeated, and does no harm when it comes late. Run 0 stands for the next one, whichever that is: that can do harm, and is for clusters
// with a node that knows no better.
// Errors: ErrOwnerEnded when the run is over, or another one is due.
type StartNode struct {
	Node string
	Run  uint64
}

// EndOwner drops what a connection owns: its exclusive queues. Connection 0 stands for the whole run: everything that it owns
// is dropped, and it can own nothing any more. Ending what has ended is no error.
type EndOwner struct {
	Owner      Owner
	Connection uint64
}

// KeepExchanges has the exchanges that go with any run of a node go with the run of another one instead, since clients of all nodes use them.
// From then on that is so whenever a run ends. Those that have messages or memory on their node stay with that, and so do all if no other
// node runs.
type KeepExchanges struct{ Node string }

// Leaves says whether KeepExchanges is needed before a run of a node ends: it never was, and there are such exchanges, another node, and none that does not know
// the command.
func (s *State) Leaves(node string) bool {
	if s.version >= versionOfKeeping || s.checkVersion(versionOfKeeping) != nil {
		return false
	}
	others := false
	for n := range s.Nodes() {
		others = others || n.Name != node && n.runs()
	}
	for e := range walk(s.owned, key(node)) {
		if x, ok := e.(*Exchange); ok && others && x.movable() {
			return true
		}
	}
	return false
}

func (n *Node) runs() bool { return n.Incarnation != 0 && !n.Ended }

// movable says whether nothing of an exchange is on a node.
func (x *Exchange) movable() bool { return x.Leader == "" && x.Sequencer == "" }

// bequeath gives exchanges that a node owns, by keys with this prefix, to another one that runs, as KeepExchanges says.
func (t *txn) bequeath(node string, prefix []byte) {
	var heir *Node
	for _, n := range under(t.nodes, nil) {
		if n.Name != node && n.runs() && (heir == nil || heir.Draining && !n.Draining) {
			heir = n
		}
	}
	if heir == nil {
		return
	}
	for _, e := range under(t.owned, prefix) {
		if x, ok := e.(*Exchange); ok && x.movable() {
			next := *x
			next.Owner = Owner{Node: heir.Name, Incarnation: heir.Incarnation}
			t.replaceExchange(x, &next)
		}
	}
}

// dropOwned drops what a node owns, by keys with this prefix, because its run is over.
func (t *txn) dropOwned(node string, prefix []byte) {
	if t.version >= versionOfKeeping {
		t.bequeath(node, prefix)
	}
	t.drop(under(t.owned, prefix)...)
}

func (c KeepExchanges) apply(t *txn) (Result, error) {
	t.bequeath(c.Node, key(c.Node))
	return Result{}, nil
}

func needNode(t *txn, name string) (*Node, error) {
	n, ok := find(t.nodes, name)
	if !ok {
		return nil, &NameError{Err: ErrNoNode, Name: name}
	}
	return n, nil
}

func (c PutNode) apply(t *txn) (Result, error) {
	n := &c.Node
	if err := needName("node", n.Name); err != nil {
		return Result{}, err
	}
	if n.DisplayName != "" {
		for _, other := range under(t.nodes, nil) {
			if other.DisplayName == n.DisplayName && other.Name != n.Name {
				return Result{}, &NameError{Err: ErrNodeNameTaken, Name: n.DisplayName}
			}
		}
	}
	n.Incarnation, n.Ended = 0, false
	if old, ok := find(t.nodes, n.Name); ok {
		n.Incarnation, n.Ended = old.Incarnation, old.Ended
	}
	return Result{Created: put(t, t.nodes, key(n.Name), n)}, nil
}

func (c SetDraining) apply(t *txn) (Result, error) {
	old, err := needNode(t, c.Node)
	if err != nil || old.Draining == c.Draining {
		return Result{}, err
	}
	n := *old
	n.Draining = c.Draining
	put(t, t.nodes, key(n.Name), &n)
	return Result{}, nil
}

func (c RemoveNode) apply(t *txn) (Result, error) {
	if _, err := needNode(t, c.Node); err != nil {
		return Result{}, err
	}
	var led []Entity
	var inherited []*Queue
	durable := 0
	heir := t.successor(c.Node)
	for _, q := range under(t.queues, nil) {
		if q.Leader != c.Node && !t.onlyCopy(q, c.Node) {
			continue
		}
		if q.Sequences() && q.Durable && heir != "" {
			inherited = append(inherited, q)
			continue
		}
		if q.Durable && q.Owner.Node != c.Node {
			durable++
		}
		if c.KeepExchanges && q.Type == TypeStore && q.Durable && heir != "" {
			inherited = append(inherited, q)
		} else {
			led = append(led, q)
		}
	}
	if durable > 0 && !c.Force {
		return Result{}, &NameError{Err: ErrNodeInUse, Name: c.Node, Count: durable}
	}
	t.dropOwned(c.Node, key(c.Node))
	t.drop(led...)
	for _, q := range inherited {
		switch _, ok := find(t.queues, q.VHost, q.Name); {
		case !ok:
		case q.Sequences() && q.Group == 0:
			t.lead(q, heir, q.Owner)
		default:
			t.renewStore(q, heir)
		}
	}
	t.leaveReplicaGroups(c.Node)
	remove(t, t.nodes, key(c.Node))
	return Result{}, nil
}

// successor returns the node to take over what is left of another one: the one that leads the fewest queues of those that run and are
// not being emptied, or else of all. It is "" if there is no other node.
func (t *txn) successor(of string) (best string) {
	var fits bool
	var least int
	for _, n := range under(t.nodes, nil) {
		if n.Name == of {
			continue
		}
		serves := n.Incarnation != 0 && !n.Ended && !n.Draining
		led, _ := t.led.Get(key(n.Name))
		if best == "" || serves && !fits || serves == fits && led < least {
			best, fits, least = n.Name, serves, led
		}
	}
	return best
}

func (c MoveQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, &NameError{Err: ErrNoQueue, Name: fmt.Sprintf("id %d", c.ID)}
	}
	if old.Leader != c.From || old.Group != 0 {
		return Result{}, &NameError{Err: ErrQueueMoved, VHost: old.VHost, Name: old.Name}
	}
	to, err := needNode(t, c.To)
	if err != nil {
		return Result{}, err
	}
	if from, ok := find(t.nodes, c.From); c.FromRun != 0 && (!ok || from.Incarnation != c.FromRun) {
		return Result{}, &NameError{Err: ErrOwnerEnded, Name: c.From}
	}
	if c.ToRun != 0 && to.Incarnation != c.ToRun {
		return Result{}, &NameError{Err: ErrOwnerEnded, Name: c.To}
	}
	if c.From == c.To {
		return Result{Queue: old}, nil
	}
	owner := old.Owner
	if owner.Node == c.From && old.Connection == 0 {
		owner = Owner{Node: to.Name, Incarnation: to.Incarnation}
		if err := needRunning(t, owner); err != nil {
			return Result{}, err
		}
	}
	return Result{Queue: t.lead(old, c.To, owner)}, nil
}

func (c EnsureClusterID) apply(t *txn) (Result, error) {
	if err := needName("cluster", c.ID); err != nil {
		return Result{}, err
	}
	if t.clusterID != "" {
		return Result{}, nil
	}
	t.clusterID = c.ID
	return Result{Created: true}, nil
}

func (c StartNode) apply(t *txn) (Result, error) {
	if err := needName("node", c.Node); err != nil {
		return Result{}, err
	}
	n := Node{Name: c.Node}
	if last, ok := find(t.nodes, c.Node); ok {
		n = *last
	}
	switch {
	case c.Run == 0, c.Run == n.Incarnation+1:
	case c.Run == n.Incarnation && !n.Ended:
		return Result{Incarnation: n.Incarnation}, nil
	default:
		return Result{}, &NameError{Err: ErrOwnerEnded, Name: c.Node}
	}
	// All that is there belongs to an earlier run, for only the current one may own anything.
	t.dropOwned(c.Node, key(c.Node))
	n.Incarnation, n.Ended = n.Incarnation+1, false
	put(t, t.nodes, key(c.Node), &n)
	return Result{Incarnation: n.Incarnation}, nil
}

func (c EndOwner) apply(t *txn) (Result, error) {
	if c.Connection != 0 {
		k := append(ownerKey(c.Owner), 'q')
		t.drop(under(t.owned, idKey(k, c.Connection))...)
		return Result{}, nil
	}
	t.dropOwned(c.Owner.Node, ownerKey(c.Owner))
	if last, ok := find(t.nodes, c.Owner.Node); ok && last.Incarnation == c.Owner.Incarnation && !last.Ended {
		n := *last
		n.Ended = true
		put(t, t.nodes, key(n.Name), &n)
	}
	return Result{}, nil
}
