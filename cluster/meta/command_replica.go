package meta

import (
	"cmp"
	"fmt"
	"slices"
)

// DeclareReplicaGroup makes a replica group unless there is one with the same Preferred and Size; then the result is that one, whatever its
// members unless Exact is set. Errors: ErrNoNode, ErrInvalidArgument when Preferred is no member, or a member is named twice.
type DeclareReplicaGroup struct {
	Members   []string
	Preferred string
	Size      int
	Exact     bool
}

// ChangeReplicaGroup gives a replica group other members if it has those of From still, in any order. Errors: ErrNoReplicaGroup,
// ErrReplicaGroupChanged, ErrNoNode, ErrInvalidArgument when there is no member, one is named twice, or Preferred is none.
type ChangeReplicaGroup struct {
	ID            uint64
	From, Members []string
	// Size is how many members it is to have from now on, and Preferred the one that is to lead. 0 and "" leave them as they are.
	Size      int
	Preferred string
}

// ConvertQueue makes a durable classic queue a quorum queue of a group, which has its messages, if From leads it still, in the same run. Errors:
// ErrNoQueue, ErrQueueMoved, ErrOwnerEnded, ErrNoReplicaGroup, ErrInvalidArgument for a queue that cannot be one.
type ConvertQueue struct {
	ID      uint64
	From    string
	FromRun uint64
	Group   uint64
	Attempt uint64 // that of the queue, which changes with its type
	// Noted says that the log of the group has a note of what consumers may have had. Programs that do not know such notes must not lead the queue.
	Noted bool
	// Store must be set if, and only if, the queue belongs to an exchange. It keeps TypeStore.
	Store bool
}

// ReturnQueue makes a quorum queue of a group a classic one, which To leads and has all messages of, if To is in the same run still and nobody has begun
// another attempt. Without To it begins one, whose number is the Attempt of the result: what was proposed for those before takes no effect
// any more. Errors: ErrNoQueue, ErrQueueMoved if it is none of the group, or the attempt is not the last one, ErrNoNode, ErrOwnerEnded.
type ReturnQueue struct {
	ID, Group, Attempt uint64
	To                 string
	ToRun              uint64
}

// RegroupQueue has a quorum queue of the group From and of this Generation belong to the group To, which has its messages, unless somebody has begun another
// attempt since (see ReturnQueue). From goes with its last queue. If To is From the queue stays, and whatever attempt there is ends. Either way it is of the
// next generation then. Errors: ErrNoQueue, ErrQueueMoved, ErrNoReplicaGroup.
type RegroupQueue struct {
	ID, From, To        uint64
	Generation, Attempt uint64
}

// DropReplicaGroup deletes a replica group if it has no queues, and is a no-op otherwise. The id is
// never used again.
type DropReplicaGroup struct{ ID uint64 }

func needReplicaGroup(t *txn, id uint64) (*ReplicaGroup, error) {
	g, ok := t.replicaGroups.Get(idKey(nil, id))
	if !ok {
		return nil, &NameError{Err: ErrNoReplicaGroup, Name: fmt.Sprintf("id %d", id)}
	}
	return g, nil
}

// needMembers returns the members of a replica group in their order.
func needMembers(t *txn, members []string) ([]string, error) {
	sorted := slices.Sorted(slices.Values(members))
	if len(sorted) == 0 || len(slices.Compact(slices.Clone(sorted))) != len(sorted) {
		return nil, fmt.Errorf("%w: a replica group of the members %q", ErrInvalidArgument, members)
	}
	for _, m := range sorted {
		if _, err := needNode(t, m); err != nil {
			return nil, err
		}
	}
	return sorted, nil
}

func (c DeclareReplicaGroup) apply(t *txn) (Result, error) {
	members, err := needMembers(t, c.Members)
	if err != nil {
		return Result{}, err
	}
	if !slices.Contains(members, c.Preferred) || c.Size < 1 {
		return Result{}, fmt.Errorf("%w: a replica group of size %d led by %q, with the members %q", ErrInvalidArgument, c.Size, c.Preferred, members)
	}
	for _, g := range under(t.replicaGroups, nil) {
		if g.Preferred == c.Preferred && g.Size == c.Size && (!c.Exact || slices.Equal(g.Members, members)) {
			return Result{Group: g}, nil
		}
	}
	t.lastGroup++
	g := &ReplicaGroup{ID: t.lastGroup, Members: members, Preferred: c.Preferred, Size: c.Size, Founders: members}
	t.putReplicaGroup(g)
	return Result{Created: true, Group: g}, nil
}

func (c ChangeReplicaGroup) apply(t *txn) (Result, error) {
	old, err := needReplicaGroup(t, c.ID)
	if err != nil {
		return Result{}, err
	}
	if !slices.Equal(slices.Sorted(slices.Values(c.From)), old.Members) {
		return Result{}, &NameError{Err: ErrReplicaGroupChanged, Name: fmt.Sprintf("id %d", c.ID)}
	}
	members, err := needMembers(t, c.Members)
	if err != nil {
		return Result{}, err
	}
	if c.Size < 0 || c.Preferred != "" && !slices.Contains(members, c.Preferred) {
		return Result{}, fmt.Errorf("%w: a replica group of size %d led by %q, with the members %q", ErrInvalidArgument, c.Size, c.Preferred, members)
	}
	g := *old
	g.Size, g.Preferred = cmp.Or(c.Size, old.Size), cmp.Or(c.Preferred, old.Preferred)
	if g.Size != old.Size || g.Preferred != old.Preferred {
		t.putReplicaGroup(&g)
		old = &g
	}
	return Result{Group: t.changeReplicaGroup(old, members)}, nil
}

func (c ConvertQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, &NameError{Err: ErrNoQueue, Name: fmt.Sprintf("id %d", c.ID)}
	}
	if old.Leader != c.From || old.Group != 0 || old.Attempt != c.Attempt {
		return Result{}, &NameError{Err: ErrQueueMoved, VHost: old.VHost, Name: old.Name}
	}
	if (old.Type == TypeStore) != c.Store || !old.Durable || old.Exclusive || old.AutoDelete {
		return Result{}, fmt.Errorf("%w: queue %q cannot be a quorum queue", ErrInvalidArgument, old.Name)
	}
	if from, ok := find(t.nodes, c.From); !ok || from.Incarnation != c.FromRun {
		return Result{}, &NameError{Err: ErrOwnerEnded, Name: c.From}
	}
	if _, err := needReplicaGroup(t, c.Group); err != nil {
		return Result{}, err
	}
	q := *old
	q.place("", c.Group)
	t.replaceQueue(old, &q)
	return Result{Queue: &q}, nil
}

func (c ReturnQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, &NameError{Err: ErrNoQueue, Name: fmt.Sprintf("id %d", c.ID)}
	}
	if old.Group != c.Group || old.Group == 0 || c.To != "" && old.Attempt != c.Attempt {
		return Result{}, &NameError{Err: ErrQueueMoved, VHost: old.VHost, Name: old.Name}
	}
	q := *old
	if q.Attempt++; c.To != "" {
		to, err := needNode(t, c.To)
		if err != nil {
			return Result{}, err
		}
		if to.Incarnation != c.ToRun {
			return Result{}, &NameError{Err: ErrOwnerEnded, Name: c.To}
		}
		q.place(c.To, 0)
		q.Attempt += 1 << returnShift // and what is proposed again, because its answer was lost, takes no effect later
	}
	t.replaceQueue(old, &q)
	t.followStore(&q)
	return Result{Queue: &q}, nil
}

func (c RegroupQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, &NameError{Err: ErrNoQueue, Name: fmt.Sprintf("id %d", c.ID)}
	}
	if old.Group != c.From || old.Group == 0 || old.Generation != c.Generation || c.To != c.From && old.Attempt != c.Attempt {
		return Result{}, &NameError{Err: ErrQueueMoved, VHost: old.VHost, Name: old.Name}
	}
	if _, err := needReplicaGroup(t, c.To); err != nil {
		return Result{}, err
	}
	q := *old
	q.Group, q.Generation, q.Attempt = c.To, old.Generation+1, old.Attempt+1
	t.replaceQueue(old, &q)
	return DropReplicaGroup{c.From}.apply(t)
}

func (c DropReplicaGroup) apply(t *txn) (Result, error) {
	if _, used := t.grouped.Get(idKey(nil, c.ID)); !used {
		remove(t, t.replicaGroups, idKey(nil, c.ID))
	}
	return Result{}, nil
}

func (t *txn) putReplicaGroup(g *ReplicaGroup) { put(t, t.replicaGroups, idKey(nil, g.ID), g) }

// changeReplicaGroup gives a group other members, which are sorted.
func (t *txn) changeReplicaGroup(old *ReplicaGroup, members []string) *ReplicaGroup {
	if slices.Equal(old.Members, members) {
		return old
	}
	g := *old
	g.Members = members
	if slices.ContainsFunc(g.Founders, func(f string) bool { return !slices.Contains(members, f) }) {
		g.Founders = nil // one that comes back must not begin the log anew
	}
	g.Preferred = PreferredOf(members, g.Preferred)
	t.putReplicaGroup(&g)
	return &g
}

// PreferredOf returns which of members, which are sorted, is to lead in the place of former: that itself, or else the next one.
func PreferredOf(members []string, former string) string {
	i, _ := slices.BinarySearch(members, former)
	return members[i%len(members)]
}

// onlyCopy says whether the queue is a quorum queue that no other node has.
func (t *txn) onlyCopy(q *Queue, node string) bool {
	if q.Group == 0 {
		return false
	}
	g, ok := t.replicaGroups.Get(idKey(nil, q.Group))
	return ok && g.aloneOn(node)
}

// aloneOn says whether the node is the only member.
func (g *ReplicaGroup) aloneOn(node string) bool { return len(g.Members) == 1 && g.Members[0] == node }

// leaveReplicaGroups has other nodes take the place of one that is removed. Groups that it was alone in have no queues any more, and go. So do
// those without queues that it was to lead: its successor has one of its own.
func (t *txn) leaveReplicaGroups(node string) {
	nodes := under(t.nodes, nil)
	for _, g := range under(t.replicaGroups, nil) {
		i, member := slices.BinarySearch(g.Members, node)
		if !member {
			continue
		}
		_, used := t.grouped.Get(idKey(nil, g.ID))
		if len(g.Members) == 1 || !used && g.Preferred == node {
			remove(t, t.replicaGroups, idKey(nil, g.ID))
			continue
		}
		left := slices.Delete(slices.Clone(g.Members), i, i+1)
		others := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n.Name == node })
		t.changeReplicaGroup(g, complete(left, g.Size, others, node))
	}
}

// complete adds nodes to the members of a replica group until it has its size, if there are enough, and sorts them: those that follow first in the
// order of the ids, and after the last one those before it. Nodes that are being emptied are left out, and those that are stopped come last.
func complete(members []string, size int, nodes []*Node, first string) []string {
	after, _ := slices.BinarySearchFunc(nodes, first, func(n *Node, id string) int { return cmp.Compare(n.Name, id) })
	ring := slices.Concat(nodes[after:], nodes[:after])
	for _, stopped := range []bool{false, true} {
		for _, n := range ring {
			if len(members) < size && n.Incarnation != 0 && !n.Draining && n.Ended == stopped && !slices.Contains(members, n.Name) {
				members = append(members, n.Name)
			}
		}
	}
	slices.Sort(members)
	return members
}

// ReplicaMembers returns what the members of a replica group are to be that has some: those, and as many more as its size asks for, if there are
// enough nodes. They are the ones that follow preferred in the order of the ids; those that are being emptied are left out.
func (s *State) ReplicaMembers(preferred string, size int, members ...string) []string {
	if len(members) == 0 {
		members = []string{preferred}
	}
	return complete(slices.Clone(members), size, slices.Collect(s.Nodes()), preferred)
}
