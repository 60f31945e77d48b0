package groups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// The leader of the target group, which must also be a member of the source group, moves a queue
// between them (Take):
//
//  1. It starts a new attempt in the metadata, which invalidates all earlier attempts.
//  2. It copies the queue from its own source member into the target log, and then copies the
//     changes until few remain. The queue stays in service.
//  3. The source leader ends the engine and seals the queue (Surrender).
//  4. Once its own source member has applied the seal, it copies the rest and proposes
//     meta.RegroupQueue.
//
// Handles see this as a leader change, even if the attempt fails after step 3. The messages are on
// a majority of one of the groups at all times.

const (
	// maxUpdates bounds the copy rounds while the queue is in service.
	maxUpdates = 20
	// A round of at most smallUpdate bytes ends the copying. If the last round exceeds largeUpdate,
	// the attempt fails instead of sealing the queue.
	smallUpdate, largeUpdate = 1 << 20, 64 << 20
	// sealedTime bounds how long a queue stays sealed for an attempt. sealTime bounds how long the
	// target leader waits for the seal to reach it.
	sealedTime, sealTime = 15 * time.Second, 5 * time.Second
	// sealPoll is the polling interval for both waits.
	sealPoll = 2 * time.Millisecond
)

// ErrNotLed reports that this node does not currently lead the group, or that the group is briefly
// busy with the queue.
var ErrNotLed = errors.New("the group is led by another node")

// Admit grants the exclusive right to copy queue id into a group that this node leads, until done
// is called. It returns the group's leader log, or nil if that is not possible now.
func (g *Groups) Admit(group, id uint64) (r *replica.LeaderLog, done func()) {
	t := g.settledLedGroup(group)
	if t == nil || !t.admit(id) {
		return nil, nil
	}
	return t.leaderLog, func() { t.dismiss(id) }
}

// admit tries to acquire the exclusive right to write or delete the group's copy of a queue that
// belongs elsewhere. dismiss releases it.
func (t *ledGroup) admit(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.arriving[id] || t.sealed(id) { // sealed: an earlier copy is still being deleted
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

// Take moves q into a group that this node leads, while clients keep using it. surrender must make
// the leader of q's current group call Surrender. ctx cancels the move until the final proposal.
// Take returns ErrNotLed, a Refusal of ErrCannotChange, or an error from surrender or the metadata.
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
	if err := t.awaitVoters(ctx, from); err != nil {
		return err
	}
	proposing, cancel := context.WithTimeout(ctx, g.opts.CallTimeout)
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
			return ErrNotLed // the next leader resolves the attempt
		}
		if t.has(q.ID) || t.shelved(q.ID) {
			return nil
		}
		err = tryLater("something else was done to the queue meanwhile, or it took too long")
	}
	if !t.sealed(q.ID) { // otherwise it did arrive and is already leaving again
		t.leaderLog.DropQueue(q.ID) // this attempt has failed, and no other was admitted since
	}
	if t.attempted(q) {
		t.endAttempt(q) // unseals the queue; if this fails, sealedTime does
	}
	if errors.Is(err, replica.ErrSteppedDown) {
		return ErrNotLed
	}
	return err
}

// memberToCopy returns this node's member of q's group. If this node is not a member, it transfers
// leadership to a node that is, and returns ErrNotLed.
func (t *ledGroup) memberToCopy(q *meta.Queue) (*replica.Group, error) {
	g := t.groups
	s := g.opts.Cluster.State()
	from, to := s.ReplicaGroup(q.Group), s.ReplicaGroup(t.group.id)
	if from == nil || to == nil {
		return nil, ErrNotLed
	}
	if slices.Contains(from.Members, g.node) {
		if member := g.member(q.Group); member != nil {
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

// votersTime bounds awaitVoters.
const votersTime = 10 * watchEvery

// awaitVoters waits while this group grows, and commits on fewer nodes than from does. A queue that
// entered it meanwhile would lose copies of its confirmed messages.
func (t *ledGroup) awaitVoters(ctx context.Context, from *replica.Group) error {
	for began := time.Now(); ; {
		def, to := t.groups.opts.Cluster.State().ReplicaGroup(t.group.id), t.groups.member(t.group.id)
		switch {
		case def == nil || to == nil:
			return ErrNotLed
		case to.Majority() >= min(from.Majority(), len(def.Members)/2+1):
			return nil
		case ctx.Err() != nil || time.Since(began) > votersTime:
			return tryLater("some of its new members have no vote yet")
		case !t.pause(failoverPoll):
			return ErrNotLed
		}
	}
}

// fetch copies all of q into this group, leaving it sealed in its own.
func (t *ledGroup) fetch(ctx context.Context, q *meta.Queue, from *replica.Group, surrender func(attempt uint64) error) error {
	mirror := replica.NewMirror(from, t.leaderLog, q.ID, block.ReservedState)
	if err := catchUp(func() (int64, error) { return mirror.Update(ctx, false) }); err != nil {
		return err
	}
	if err := surrender(q.Attempt); err != nil {
		return err
	}
	for began := time.Now(); from.State(q.ID, block.ReservedState) != regroupSeal(q.Generation, q.Attempt); {
		if time.Since(began) > sealTime {
			return tryLater("%s is behind", t.groups.opts.Cluster.NodeName(t.groups.node))
		}
		if !t.pause(sealPoll) {
			return ErrNotLed
		}
	}
	// If the queue is unsealed after this point, the attempt has been invalidated.
	_, err := mirror.Update(ctx, true)
	return err
}

// CopyRounds copies a queue that is in service. It calls update, which copies the changes since the
// last call and returns their size in bytes, until that is small or stops shrinking. It returns the
// size of the last round.
func CopyRounds(update func() (int64, error)) (last int64, err error) {
	for round := range maxUpdates {
		before := last
		last, err = update()
		if err != nil || last <= smallUpdate || round > 0 && last >= before {
			break
		}
	}
	return last, err
}

// catchUp is CopyRounds, but fails if clients would wait too long for the final round.
func catchUp(update func() (int64, error)) error {
	last, err := CopyRounds(update)
	if err == nil && last > largeUpdate {
		return tryLater("its publishers are faster than its messages can be copied")
	}
	return err
}

// endAttempt invalidates all attempts to take q out of its group. It reports whether that is known
// to be committed.
func (t *ledGroup) endAttempt(q *meta.Queue) bool {
	g := t.groups
	ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), g.opts.CallTimeout)
	defer cancel()
	_, err := g.opts.Cluster.Meta().Propose(ctx, meta.ReturnQueue{ID: q.ID, Group: q.Group})
	return err == nil
}

// discard invalidates an earlier leader's attempt to copy q into this group, and deletes the copy.
func (t *ledGroup) discard(q *meta.Queue) {
	if !t.admit(q.ID) {
		return // the admitted attempt deletes it
	}
	defer t.dismiss(q.ID)
	if t.endAttempt(q) {
		t.leaderLog.DropQueue(q.ID)
	}
}

// CheckSurrender returns an error if member to lags in q's group. Clients would have to wait for it
// to catch up after Surrender.
func (g *Groups) CheckSurrender(q *meta.Queue, to string) error {
	if !slices.ContainsFunc(g.Members(q.Group), func(m Member) bool { return m.Node == to && m.Lag.CaughtUp() }) {
		return tryLater("%s is behind", g.opts.Cluster.NodeName(to))
	}
	return nil
}

// Surrender ends the engine of q and seals the queue for node to, which is running Take. The queue
// resumes here if that attempt does not succeed soon. The caller must ensure that an engine is
// sealed only once. It returns ErrNotLed if the epoch of r is over or q has no engine.
func (g *Groups) Surrender(r *replica.LeaderLog, q *meta.Queue, to string) error {
	t := g.ledGroupOf(q.Group)
	if t == nil || t.leaderLog != r {
		return ErrNotLed
	}
	t.mu.Lock()
	e := t.engines[q.ID] // stays registered until the seal prevents a new engine
	t.mu.Unlock()
	if e == nil {
		return ErrNotLed
	}
	e.Retire()
	e.log.close()
	if <-submit(r, &block.Op{Kind: block.OpBarrier}) != nil { // the engine's own seal may be in flight
		return ErrNotLed
	}
	if t.condemned(q.ID) {
		t.forget(q.ID)
		g.opts.Tasks.Spawn(func() { t.resolve(q.ID) })
		return ErrNotLed
	}
	if <-setState(r, q.ID, block.ReservedState, regroupSeal(q.Generation, q.Attempt)) != nil {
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

// attempted reports whether q.Attempt is still the current attempt.
func (t *ledGroup) attempted(q *meta.Queue) bool {
	now := t.groups.opts.Cluster.State().QueueByID(q.ID)
	return now != nil && now.Attempt == q.Attempt
}
