package leadership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// leaderTime bounds how long Regroup waits for either group to have a leader.
const leaderTime = 10 * time.Second

// Regroup moves a quorum queue out of group from, into a group with the members, size and preferred
// leader of want. It creates that group if needed and waits until the queue is there. Clients keep
// using the queue; see groups.Groups.Take. Errors are meta.ErrNoQueue and refusals that wrap what.
func (l *Leaders) Regroup(ctx context.Context, what error, q *meta.Queue, from, want *meta.ReplicaGroup) error {
	declare := meta.DeclareReplicaGroup{Members: want.Members, Preferred: want.Preferred, Size: want.Size, Exact: true}
	if from.Streams { // want may equal from
		declare.Streams, declare.Except = true, from.ID
	}
	return l.IntoGroup(func() (uint64, error) {
		proposing, cancel := context.WithTimeout(ctx, l.opts.CommitTimeout)
		r, err := l.cluster.Meta().Propose(proposing, declare)
		cancel()
		if err != nil {
			return 0, groups.Refuse(what, err)
		}
		return r.Group.ID, nil
	}, func(group uint64) error { return l.regroupTo(ctx, what, q, from, group) })
}

// IntoGroup calls declare to get a group and enter to put a queue into it. It retries if the group,
// being empty, is deleted in between.
func (l *Leaders) IntoGroup(declare func() (uint64, error), enter func(group uint64) error) error {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		group, err := declare()
		if err != nil {
			return err
		}
		err = enter(group)
		if attempt == attempts || !errors.Is(err, groups.ErrTryLater) || l.cluster.State().ReplicaGroup(group) != nil {
			return err
		}
	}
}

func (l *Leaders) regroupTo(ctx context.Context, what error, q *meta.Queue, from *meta.ReplicaGroup, group uint64) error {
	id, led := q.ID, time.Now()
	return l.retryUntilLed(ctx, what, q.VHost, q.Name, func(q *meta.Queue) error {
		leader := l.replicas.Leader(group)
		switch {
		case q.Group == group:
			return nil
		case q.ID != id || !sameMembers(l.cluster.State().ReplicaGroup(q.Group), from):
			// Do not undo a concurrent change.
			return errTryLater("the queue has got other members meanwhile")
		case l.cluster.State().ReplicaGroup(group) == nil:
			return errGroupGone
		case leader == "" && time.Since(led) > leaderTime:
			return errTryLater("those that are to be its members have no leader")
		case leader == "":
			return errNotLed
		}
		defer func() { led = time.Now() }()
		if leader == l.cluster.NodeID() {
			return l.regroupHere(ctx, id, group)
		}
		return l.askToMove(ctx, leader, &peerv1.MoveRequest{Queue: id, Group: group, Regroup: true})
	})
}

// sameMembers reports whether now and was are the same group with the same members.
func sameMembers(now, was *meta.ReplicaGroup) bool {
	return now != nil && now.ID == was.ID && slices.Equal(now.Members, was.Members)
}

// regroupHere moves a quorum queue into a group that this node leads.
func (l *Leaders) regroupHere(ctx context.Context, id, group uint64) error {
	q := l.cluster.State().QueueByID(id)
	if q == nil || q.Group == 0 || q.Group == group {
		return errNotLed // the metadata lags here or on the caller
	}
	return l.inTask(ctx, l.whileSpace(l.membersOf(group), func(work context.Context) error {
		began := time.Now()
		var pausedAt time.Time
		err := l.replicas.Take(work, q, group, func(attempt uint64) error {
			pausedAt = time.Now()
			return l.askToSeal(work, q, attempt)
		})
		switch {
		case errors.Is(err, groups.ErrNotLed):
			return errNotLed
		case err != nil:
			l.log.Warn("queue did not go to another group", "vhost", q.VHost, "queue", q.Name, "group", group, "error", err)
			return moveError(q, err)
		}
		l.log.Info("queue is in another group now", "vhost", q.VHost, "queue", q.Name, "group", group, "took", time.Since(began), "held", time.Since(pausedAt))
		l.cluster.WaitApplied(l.tasks.Context(), l.cluster.State().Index())
		return nil
	}))
}

// askToSeal asks the leader of q's group to seal q for attempt.
func (l *Leaders) askToSeal(ctx context.Context, q *meta.Queue, attempt uint64) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTime)
	defer cancel()
	return l.retryUntilLed(ctx, ErrCannotMove, q.VHost, q.Name, func(now *meta.Queue) error {
		switch leader := l.replicas.Leader(q.Group); {
		case now.ID != q.ID || now.Attempt != attempt:
			return errTryLater("something else is being done to the queue")
		case leader == "":
			return errNotLed
		case leader == l.cluster.NodeID():
			return l.sealHere(ctx, q.ID, attempt, leader)
		default:
			return l.askToMove(ctx, leader, &peerv1.MoveRequest{Queue: q.ID, Seal: attempt})
		}
	})
}

// sealHere seals a quorum queue that this node leads, for an attempt by node to.
func (l *Leaders) sealHere(ctx context.Context, id, attempt uint64, to string) error {
	if err := l.upToDate(ctx); err != nil {
		return groups.Refuse(ErrCannotMove, err)
	}
	q, e, r := l.ledInGroup(id)
	if q == nil || q.Attempt != attempt {
		return errNotLed
	}
	if err := l.replicas.CheckSurrender(q, to); err != nil {
		return err
	}
	if !e.moving.TryLock() { // never unlocked, because the engine ends here
		return errTryLater("it is being converted")
	}
	if l.replicas.Surrender(r, q, to) != nil {
		return errNotLed
	}
	return nil
}
