package leadership

import (
	"context"
	"errors"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Converting a classic queue to a quorum queue works like a move. The queue first moves to the
// group's leader. That node copies it into the group's log, pausing it only for the last round.
// Once the metadata change commits, any leader of the group can serve the copy. After a failure the
// copy is deleted, at the latest before the next attempt.

// convertPause is the polling interval while waiting for a group's leader.
const convertPause = 50 * time.Millisecond

var errGroupGone = errTryLater("the group that it was to go to has lost its last queue meanwhile")

// Convert turns a classic queue into a quorum queue in group while clients keep using it, and waits
// until that is done. It returns the errors of MoveQueue, with ErrCannotConvert in place of
// ErrCannotMove.
func (l *Leaders) Convert(ctx context.Context, vhost, name string, group uint64) error {
	if err := l.upToDate(ctx); err != nil {
		return groups.Refuse(ErrCannotConvert, err)
	}
	return l.retryUntilLed(ctx, ErrCannotConvert, vhost, name, func(q *meta.Queue) error {
		if q.Group != 0 {
			return nil
		}
		if l.cluster.State().ReplicaGroup(group) == nil {
			return errGroupGone
		}
		leader := l.replicas.Leader(group)
		if leader != "" && q.Leader != leader {
			if err := l.Move(ctx, q.ID, leader); err != nil {
				return err
			}
		}
		switch leader {
		case "":
			return errNotLed // no leader yet
		case l.cluster.NodeID():
			return l.convertHere(ctx, q.ID, group)
		}
		return l.askToMove(ctx, leader, &peerv1.MoveRequest{Queue: q.ID, Group: group})
	})
}

// retryUntilLed calls do with the queue's current definition for as long as it returns errNotLed.
// Refusals wrap what.
func (l *Leaders) retryUntilLed(ctx context.Context, what error, vhost, name string, do func(q *meta.Queue) error) error {
	for {
		q := l.cluster.State().AnyQueue(vhost, name)
		if q == nil {
			return &meta.NameError{Err: meta.ErrNoQueue, VHost: vhost, Name: name}
		}
		if err := do(q); !errors.Is(err, errNotLed) {
			return groups.Refuse(what, err)
		}
		if !tasks.Sleep(ctx, convertPause) {
			return &groups.Refusal{What: what, Reason: "its group has no leader", Later: true}
		}
	}
}

// convertHere converts a queue when this node leads both it and the group.
func (l *Leaders) convertHere(ctx context.Context, id, group uint64) error {
	e, q := l.queues.get(id), l.cluster.State().QueueByID(id)
	if e == nil || q == nil || q.Leader != l.cluster.NodeID() {
		return errNotLed
	}
	if q.Exclusive || !q.Durable || q.AutoDelete {
		return errCannotMove("only a durable queue that is neither exclusive nor deleted by itself can be a quorum queue")
	}
	return l.runHandoff(ctx, e, l.whileSpace(l.membersOf(group), func(work context.Context) error {
		r, done := l.replicas.Admit(group, id)
		if r == nil {
			return errNotLed
		}
		defer done()
		return l.runConversion(work, e, q, r, group)
	}))
}

func (l *Leaders) runConversion(ctx context.Context, e *ledQueue, q *meta.Queue, r *replica.LeaderLog, group uint64) error {
	began := time.Now()
	if err := l.awaitAttached(ctx, e); err != nil {
		return err
	}
	r.DropQueue(q.ID) // garbage from an earlier attempt
	to := queue.NewIncomingQueue(r, q.ID, true, nil)
	noted := l.cluster.State().Knows(meta.FeatureNotes)
	to.StoreTransient(noted)
	d := e.queue.StartHandoff()
	index, err := e.copyInto(ctx, d, to, func() { e.handoff.Store(d) }, func() (uint64, error) {
		run := l.cluster.Run()
		return l.commitMove(q, meta.ConvertQueue{ID: q.ID, From: run.Node, FromRun: run.Incarnation, Group: group, Attempt: q.Attempt,
			Noted: noted, Store: q.Type == meta.TypeStore})
	})
	switch {
	case err == nil:
	case errors.Is(err, errClosing):
		l.CancelWaits()
		e.queue.Stop()
		return err
	default:
		e.handoff.Store(nil)
		d.Abort()
		to.Abandon()
		if errors.Is(err, replica.ErrSteppedDown) { // the copy is invalid, so start over
			return errNotLed
		}
		l.log.Warn("queue was not converted", "vhost", q.VHost, "queue", q.Name, "error", err)
		return moveError(q, err)
	}
	if !tasks.Await(e.left, l.tasks.Context().Done()) {
		return context.Cause(l.tasks.Context())
	}
	l.log.Info("queue is a quorum queue now", "vhost", q.VHost, "queue", q.Name, "group", group, "took", time.Since(began))
	l.cluster.WaitApplied(l.tasks.Context(), index)
	return nil
}

// copyInto copies the running queue to another log on this node. It pauses the queue for the last
// round, calls paused, and finally calls commit to change the metadata.
func (e *ledQueue) copyInto(ctx context.Context, d *queue.Handoff, to *queue.IncomingQueue, paused func(), commit func() (uint64, error)) (index uint64, err error) {
	defer e.converted.Store(0)
	send := func() (bytes int64, err error) {
		if err := d.Send(ctx, func(k *queue.MovedBlock) error {
			bytes += int64(len(k.Records))
			e.converted.Add(int64(k.Count))
			return to.Put(k)
		}); err != nil {
			return bytes, err
		}
		return bytes, to.Flush()
	}
	if _, err := groups.CopyRounds(send); err != nil {
		return 0, err
	}
	if err := d.Pause(ctx); err != nil {
		return 0, err
	}
	paused()
	if _, err := send(); err != nil {
		return 0, err
	}
	rest, err := d.Rest()
	if err != nil {
		return 0, err
	}
	if err := to.Finish(rest); err != nil {
		return 0, err
	}
	return commit()
}

// awaitConverted implements groups.Options.AwaitClients.
func (l *Leaders) awaitConverted(id uint64) func() {
	index, ok := l.converted.LoadAndDelete(id)
	if !ok {
		return nil
	}
	return func() {
		ctx, cancel := context.WithTimeout(l.tasks.Staying(), attachTime)
		defer cancel()
		l.cluster.WaitAttached(ctx, index.(uint64))
	}
}
