package meta

import (
	"cmp"
	"fmt"
	"slices"
)

// DeclareReplicaGroup returns the replica group with this Preferred, Size and Streams, and creates
// it if necessary. With Exact, an existing group must also have the same Members. Errors:
// ErrNoNode, and ErrInvalidArgument if Preferred is not a member or a member is listed twice.
type DeclareReplicaGroup struct {
	Members   []string
	Preferred string
	Size      int
	Streams   bool
	Exact     bool
	// Except names a group that does not count as existing, or is 0. It needs Exact.
	Except uint64
	// OrOlder extends Except to the groups with a lower ID.
	OrOlder bool
}

// ChangeReplicaGroup sets the members of a replica group if they still equal From, in any order.
// Errors: ErrNoReplicaGroup, ErrReplicaGroupChanged, ErrNoNode, and ErrInvalidArgument if Members
// is empty, has duplicates, or lacks Preferred.
type ChangeReplicaGroup struct {
	ID            uint64
	From, Members []string
	// Size and Preferred replace the group's values unless they are zero.
	Size      int
	Preferred string
}

// ConvertQueue turns a durable classic queue into a quorum queue of Group, which must already hold
// its messages. From must still lead the queue, in run FromRun. Errors: ErrNoQueue, ErrQueueMoved,
// ErrOwnerEnded, ErrNoReplicaGroup, and ErrInvalidArgument if the queue is not eligible.
type ConvertQueue struct {
	ID      uint64
	From    string
	FromRun uint64
	Group   uint64
	Attempt uint64 // must equal Queue.Attempt
	// Noted means that the group's log records which messages consumers may have received. Releases
	// that cannot read that record must not lead the queue.
	Noted bool
	// Store must be set if, and only if, the queue belongs to an exchange. It keeps TypeStore.
	Store bool
}

// ReturnQueue turns a quorum queue back into a classic queue, in two steps. With an empty To it
// starts an attempt, numbered by the Attempt of the resulting queue, and invalidates all earlier
// ones. With To set it completes that attempt: To, which must hold all messages and still be in run
// ToRun, becomes the leader. Errors: ErrNoQueue, ErrNoNode, ErrOwnerEnded, and ErrQueueMoved if the
// queue is not in Group or the attempt is not the latest.
type ReturnQueue struct {
	ID, Group, Attempt uint64
	To                 string
	ToRun              uint64
}

// RegroupQueue moves a quorum queue from group From to group To, which must already hold its
// messages. Generation and Attempt (see ReturnQueue) must match the queue's. From is deleted if it
// becomes empty. If To equals From, the command cancels any attempt instead. Either way the queue's
// Generation increases. Errors: ErrNoQueue, ErrQueueMoved, ErrNoReplicaGroup.
type RegroupQueue struct {
	ID, From, To        uint64
	Generation, Attempt uint64
}

// DropReplicaGroup deletes a replica group if it has no queues, and is a no-op otherwise. The id is
// never used again. The group of records is deleted with its streams.
type DropReplicaGroup struct{ ID uint64 }

func needReplicaGroup(t *txn, id uint64) (*ReplicaGroup, error) {
	g, ok := t.replicaGroups.Get(idKey(nil, id))
	if !ok {
		return nil, idError(ErrNoReplicaGroup, id)
	}
	return g, nil
}

// needMembers validates the members of a replica group and returns them sorted.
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
		if g.ID == c.Except || c.OrOlder && g.ID < c.Except || IsRecordGroup(g.ID) {
			continue
		}
		if g.Preferred == c.Preferred && g.Size == c.Size && g.Streams == c.Streams && (!c.Exact || slices.Equal(g.Members, members)) {
			return Result{Group: g}, nil
		}
	}
	t.lastGroup++
	g := &ReplicaGroup{ID: t.lastGroup, Members: members, Preferred: c.Preferred, Size: c.Size, Founders: members, Streams: c.Streams}
	put(t, t.replicaGroups, g)
	return Result{Created: true, Group: g}, nil
}

func (c ChangeReplicaGroup) apply(t *txn) (Result, error) {
	old, err := needReplicaGroup(t, c.ID)
	if err != nil {
		return Result{}, err
	}
	if !slices.Equal(slices.Sorted(slices.Values(c.From)), old.Members) {
		return Result{}, idError(ErrReplicaGroupChanged, c.ID)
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
		put(t, t.replicaGroups, &g)
		old = &g
	}
	return Result{Group: t.changeReplicaGroup(old, members)}, nil
}

func (c ConvertQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, idError(ErrNoQueue, c.ID)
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
	if err := needGroupFor(t, old, c.Group); err != nil {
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
		return Result{}, idError(ErrNoQueue, c.ID)
	}
	if old.Group != c.Group || old.Group == 0 || c.To != "" && old.Attempt != c.Attempt {
		return Result{}, &NameError{Err: ErrQueueMoved, VHost: old.VHost, Name: old.Name}
	}
	q := *old
	if q.Attempt++; c.To != "" {
		if q.IsStream() {
			return Result{}, fmt.Errorf("%w: stream %q cannot be a classic queue", ErrInvalidArgument, q.Name)
		}
		to, err := needNode(t, c.To)
		if err != nil {
			return Result{}, err
		}
		if to.Incarnation != c.ToRun {
			return Result{}, &NameError{Err: ErrOwnerEnded, Name: c.To}
		}
		q.place(c.To, 0)
		q.Attempt += 1 << returnShift // counts the return and invalidates delayed duplicates
	}
	t.replaceQueue(old, &q)
	t.followStore(&q)
	return Result{Queue: &q}, nil
}

func (c RegroupQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, idError(ErrNoQueue, c.ID)
	}
	if old.Group != c.From || old.Group == 0 || old.Generation != c.Generation || c.To != c.From && old.Attempt != c.Attempt {
		return Result{}, &NameError{Err: ErrQueueMoved, VHost: old.VHost, Name: old.Name}
	}
	if err := needGroupFor(t, old, c.To); err != nil {
		return Result{}, err
	}
	q := *old
	q.Group, q.Generation, q.Attempt = c.To, old.Generation+1, old.Attempt+1
	t.replaceQueue(old, &q)
	return DropReplicaGroup{c.From}.apply(t)
}

func (c DropReplicaGroup) apply(t *txn) (Result, error) {
	t.dropRecords(c.ID)
	if _, used := t.grouped.Get(idKey(nil, c.ID)); !used {
		remove(t, t.replicaGroups, idKey(nil, c.ID))
	}
	return Result{}, nil
}

// changeReplicaGroup sets the members of a group. They must be sorted.
func (t *txn) changeReplicaGroup(old *ReplicaGroup, members []string) *ReplicaGroup {
	if slices.Equal(old.Members, members) {
		return old
	}
	g := *old
	g.Members = members
	if slices.ContainsFunc(g.Founders, func(f string) bool { return !slices.Contains(members, f) }) {
		g.Founders = nil // a founder that rejoins must not bootstrap the log again
	}
	g.Preferred = PreferredOf(members, g.Preferred)
	put(t, t.replicaGroups, &g)
	return &g
}

// PreferredOf returns the preferred leader among the sorted members: former if it is one of them,
// otherwise the next in cyclic order.
func PreferredOf(members []string, former string) string {
	i, _ := slices.BinarySearch(members, former)
	return members[i%len(members)]
}

// onlyCopy reports whether the queue is a quorum queue that no other node has.
func (t *txn) onlyCopy(q *Queue, node string) bool {
	if q.Group == 0 {
		return false
	}
	g, ok := t.replicaGroups.Get(idKey(nil, q.Group))
	return ok && g.aloneOn(node)
}

// aloneOn reports whether the node is the only member.
func (g *ReplicaGroup) aloneOn(node string) bool { return len(g.Members) == 1 && g.Members[0] == node }

// leaveReplicaGroups replaces a removed node in all replica groups. It deletes the groups of which
// the node was the only member; their queues are already gone. It also deletes empty groups that
// preferred the node as leader, because its successor has its own group.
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
		t.changeReplicaGroup(g, complete(left, g.Size, others, under(t.replicaGroups, nil), node))
	}
}

// complete adds nodes to members until there are size of them or no candidate is left, and sorts
// the result. It picks nodes in cyclic id order from first on, skips draining nodes, and uses
// stopped nodes last. With zones it prefers the emptiest zone, and there the node in fewest groups.
func complete(members []string, size int, nodes []*Node, groups []*ReplicaGroup, first string) []string {
	after, _ := slices.BinarySearchFunc(nodes, first, func(n *Node, id string) int { return cmp.Compare(n.Name, id) })
	ring := slices.Concat(nodes[after:], nodes[:after])
	zones := zonesOf(slices.Values(nodes))
	if zones != nil { // the ring alone would favour the first node of each zone
		follows := map[string]int{}
		for _, g := range groups {
			if IsRecordGroup(g.ID) {
				continue
			}
			for _, m := range g.Members {
				follows[m]++
			}
			follows[g.Preferred]-- // each node leads a group sooner or later
		}
		slices.SortStableFunc(ring, func(a, b *Node) int { return cmp.Compare(follows[a.Name], follows[b.Name]) })
	}
	for _, stopped := range []bool{false, true} {
		var candidates []string
		for _, n := range ring {
			if n.Incarnation != 0 && !n.Draining && n.Ended == stopped {
				candidates = append(candidates, n.Name)
			}
		}
		members = zones.Extend(members, candidates, size)
	}
	slices.Sort(members)
	return members
}

// ReplicaMembers extends members to size nodes, as far as possible. It adds the nodes that follow
// preferred in id order, or spreads them over the zones, and skips draining ones.
func (s *State) ReplicaMembers(preferred string, size int, members ...string) []string {
	if len(members) == 0 {
		members = []string{preferred}
	}
	return complete(slices.Clone(members), size, slices.Collect(s.Nodes()), slices.Collect(s.ReplicaGroups()), preferred)
}

// DueMembers returns the members of g, and those that it is about to get because it is below its size.
func (s *State) DueMembers(g *ReplicaGroup) []string {
	return s.ReplicaMembers(g.Preferred, g.Size, g.Members...)
}
