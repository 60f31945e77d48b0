package groups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// A queue goes to another group like this. The leader of that is a member of the former one as well, and does the work (Take):
//
//  1. It begins an attempt in the metadata, by which all before are void.
//  2. It copies what its own member has of the queue into the log of the new group, then what has changed meanwhile, until that is little. The queue goes on.
//  3. The leader of the former group ends the engine and seals the queue (Surrender).
//  4. When its own member has that seal, it copies the rest, and proposes meta.RegroupQueue.
//
// For clients that is a change of the leader, and so it is if the queue stays after step 3. The messages are on a majority of one of the groups at all times.

const (
	// maxUpdates bounds how often a queue is copied while it goes on.
	maxUpdates = 20
	// smallUpdate is so few bytes that the queue is sealed for what has changed while they were copied, and largeUpdate so many that it is not.
	smallUpdate, largeUpdate = 1 << 20, 64 << 20
	// sealedTime bounds how long a queue waits for the other group, and sealTime how long that waits for the seal to reach its member.
	sealedTime, sealTime = 15 * time.Second, 5 * time.Second
	// sealPoll is the time between two looks for a seal, or for what has come of it.
	sealPoll = 2 * time.Millisecond
)

// ErrNotLed says that this node does not lead a group, any more or yet, or that the group is busy with the queue for a moment.
var ErrNotLed = errors.New("the group is led by another node")

// Admit returns the reign of a group that this node leads, for the caller alone to write a queue into it that belongs elsewhere, until it calls done. It is
// nil if that cannot be at the moment.
func (g *Groups) Admit(group, id uint64) (r *replica.LeaderLog, done func()) {
	t := g.settledLedGroup(group)
	if t == nil || !t.admit(id) {
		return nil, nil
	}
	return t.leaderLog, func() { t.dismiss(id) }
}

// admit says whether the caller may write or delete what the group has of a queue that belongs elsewhere. Nobody else may until dismiss.
func (t *ledGroup) admit(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.arriving[id] || t.sealed(id) { // what is left of its last stay is being deleted
		return false
	}
	t.arriving[id] = true
	return true
}

func (t *ledGroup) dismiss(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.arriving, id)
}

// Take has q belong to a group that this node leads, while clients go on using it. surrender has the leader of its present group call Surrender. ctx ends it as
// long as nothing is proposed. Errors: ErrNotLed, refusals with ErrCannotChange, those of surrender and of the metadata.
func (g *Groups) Take(ctx context.Context, q *meta.Queue, group uint64, surrender func(attempt uint64) error) error {
	t := g.settledLedGroup(group)
	if t == nil || !t.admit(q.ID) {
		return ErrNotLed
	}
	defer t.dismiss(q.ID)
	from, err := t.memberToCopy(q)
	if err != nil {
		return err
	}
	proposing, cancel := context.WithTimeout(ctx, g.opts.Sessions.CallTimeout)
	begun, err := g.opts.Cluster.Meta().Propose(proposing, meta.ReturnQueue{ID: q.ID, Group: q.Group})
	cancel()
	switch {
	case errors.Is(err, meta.ErrQueueMoved), err == nil && begun.Queue.Group != q.Group:
		return ErrNotLed
	case err != nil:
		return err
	}
	q = begun.Queue
	if err = t.fetch(ctx, q, from, surrender); err == nil {
		if !t.decide(meta.RegroupQueue{ID: q.ID, From: q.Group, To: group, Generation: q.Generation, Attempt: q.Attempt}) {
			return ErrNotLed // the next leader knows
		}
		if t.has(q.ID) {
			return nil
		}
		err = tryLater("something else was done to the queue meanwhile, or it took too long")
	}
	if !t.sealed(q.ID) { // else it has been here, and is on its way out
		t.leaderLog.DropQueue(q.ID) // this attempt will not bring it here, and no other one was admitted since
	}
	if t.attempted(q) {
		t.endAttempt(q) // a queue that is sealed goes on by that, or else a little later
	}
	if errors.Is(err, replica.ErrSteppedDown) {
		return ErrNotLed
	}
	return err
}

// memberToCopy returns this node's member of the group of q. If it has none, a node that has one is to lead in its place.
func (t *ledGroup) memberToCopy(q *meta.Queue) (*replica.Group, error) {
	g := t.groups
	s := g.opts.Cluster.State()
	from, to := s.ReplicaGroup(q.Group), s.ReplicaGroup(t.group.id)
	if from == nil || to == nil {
		return nil, ErrNotLed
	}
	if slices.Contains(from.Members, g.node) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if member := g.of(q.Group).member; member != nil {
			return member, nil
		}
		return nil, tryLater("%s has not opened its copy", g.opts.Cluster.NodeName(g.node))
	}
	for _, node := range slices.Concat([]string{to.Preferred}, to.Members) {
		if slices.Contains(from.Members, node) && g.opts.Cluster.Reachable(node) && g.transfer(t.group, node) == nil {
			return nil, ErrNotLed
		}
	}
	return nil, tryLater("none of the nodes that are to keep their copies can lead the queue")
}

// fetch returns when the group has all of q, which is sealed in its own.
func (t *ledGroup) fetch(ctx context.Context, q *meta.Queue, from *replica.Group, surrender func(attempt uint64) error) error {
	mirror := replica.NewMirror(from, t.leaderLog, q.ID, queue.ReservedState)
	if err := catchUp(func() (int64, error) { return mirror.Update(ctx, false) }); err != nil {
		return err
	}
	if err := surrender(q.Attempt); err != nil {
		return err
	}
	for began := time.Now(); from.State(q.ID, queue.ReservedState) != regroupSeal(q.Generation, q.Attempt); {
		if time.Since(began) > sealTime {
			return tryLater("%s is behind", t.groups.opts.Cluster.NodeName(t.groups.node))
		}
		if !t.pause(sealPoll) {
			return ErrNotLed
		}
	}
	// Should the queue be opened again from here on, the attempt is void.
	_, err := mirror.Update(ctx, true)
	return err
}

// catchUp copies what is new in a queue that goes on, until that is little or gets no less. update returns how many bytes it has copied.
func catchUp(update func() (int64, error)) (err error) {
	var last int64
	for updates, before := 0, int64(0); updates < maxUpdates; updates, before = updates+1, last {
		if last, err = update(); err != nil {
			return err
		}
		if last <= smallUpdate || updates > 0 && last >= before {
			break
		}
	}
	if last > largeUpdate {
		return tryLater("its publishers are faster than its messages can be copied")
	}
	return nil
}

// endAttempt makes all attempts void to take q out of its group. It says whether that is certain.
func (t *ledGroup) endAttempt(q *meta.Queue) bool {
	g := t.groups
	ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), g.opts.Sessions.CallTimeout)
	defer cancel()
	_, err := g.opts.Cluster.Meta().Propose(ctx, meta.ReturnQueue{ID: q.ID, Group: q.Group})
	return err == nil
}

// discard deletes what an earlier leader has copied here of a queue of another group, once its attempt cannot succeed any more.
func (t *ledGroup) discard(q *meta.Queue) {
	if !t.admit(q.ID) {
		return // who was admitted deletes it
	}
	defer t.dismiss(q.ID)
	if t.endAttempt(q) {
		t.leaderLog.DropQueue(q.ID)
	}
}

// CheckSurrender says why the leader of a queue's group does not surrender it to a member: clients would wait until that has caught up.
func (g *Groups) CheckSurrender(q *meta.Queue, to string) error {
	if !slices.ContainsFunc(g.Members(q.Group), func(m Member) bool { return m.Node == to && m.Lag.Level() }) {
		return tryLater("%s is behind", g.opts.Cluster.NodeName(to))
	}
	return nil
}

// Surrender ends the engine of q, which this node leads in this reign, and seals the queue for the attempt of the node to, which Takes it. If that does not
// succeed soon the queue goes on here. The caller sees to it that nobody else seals the queue by the same engine. Errors: ErrNotLed.
func (g *Groups) Surrender(r *replica.LeaderLog, q *meta.Queue, to string) error {
	t := g.ledGroupOf(q.Group)
	if t == nil || t.leaderLog != r {
		return ErrNotLed
	}
	t.mu.Lock()
	e := t.engines[q.ID] // which stays there until the seal keeps another one from starting
	t.mu.Unlock()
	if e == nil {
		return ErrNotLed
	}
	e.Retire()
	e.log.close()
	if <-setState(r, q.ID, queue.ReservedState, regroupSeal(q.Generation, q.Attempt)) != nil {
		return ErrNotLed
	}
	r.ProposeNoop()
	t.forget(q.ID)
	g.opts.Tasks.Spawn(func() {
		for began := time.Now(); t.attempted(q) && g.opts.Cluster.Reachable(to) && time.Since(began) < sealedTime; {
			if !t.pause(sealPoll) {
				return
			}
		}
		t.resolve(q.ID)
	})
	return nil
}

// attempted says whether the attempt that q names is still the last one.
func (t *ledGroup) attempted(q *meta.Queue) bool {
	now := t.groups.opts.Cluster.State().QueueByID(q.ID)
	return now != nil && now.Attempt == q.Attempt
}
