package leadership

import (
	"context"
	"errors"
	"time"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// A quorum queue becomes a classic queue on its group's leader, which holds all messages. That node
// copies them to its own log under a fresh id, pausing the queue only for the last round. It seals
// the queue in the group's log (groups/seal.go) and then changes the metadata.

// Return turns a quorum queue into a classic queue while clients keep using it, and waits until
// that is done. It returns the errors of Convert.
func (l *Leaders) Return(ctx context.Context, vhost, name string) error {
	if err := l.upToDate(ctx); err != nil {
		return groups.Refuse(ErrCannotConvert, err)
	}
	// A leader that runs an older release would misread the request.
	if err := l.cluster.State().Require(meta.FeatureReturns); err != nil {
		return err
	}
	return l.retryUntilLed(ctx, ErrCannotConvert, vhost, name, func(q *meta.Queue) error {
		if q.Group == 0 {
			return nil
		}
		switch leader := l.replicas.Leader(q.Group); leader {
		case "":
			return errNotLed
		case l.cluster.NodeID():
			return l.returnHere(ctx, q.ID)
		default:
			return l.askToMove(ctx, leader, &peerv1.MoveRequest{Queue: q.ID, Classic: true})
		}
	})
}

// returnHere does the work of Return on the group's leader.
func (l *Leaders) returnHere(ctx context.Context, id uint64) error {
	q, e, r := l.ledInGroup(id)
	if q == nil {
		return errNotLed
	}
	if q.IsStream() {
		return errCannotMove("it is a stream")
	}
	if n := l.cluster.State().Node(l.cluster.NodeID()); n == nil || n.Draining {
		return errCannotMove("node %s is being drained", l.cluster.NodeName(l.cluster.NodeID()))
	}
	return l.runHandoff(ctx, e, l.whileSpace([]string{l.cluster.NodeID()}, func(work context.Context) error {
		return l.runReturn(work, e, q, r)
	}))
}

func (l *Leaders) runReturn(ctx context.Context, e *ledQueue, q *meta.Queue, r *replica.LeaderLog) error {
	began := time.Now()
	proposing, cancel := context.WithTimeout(ctx, l.opts.CommitTimeout)
	attempt, err := l.cluster.Meta().Propose(proposing, meta.ReturnQueue{ID: q.ID, Group: q.Group})
	cancel()
	if err != nil {
		return moveError(q, err)
	}
	a, d, sealed := l.arrivals.own(q), e.queue.StartHandoff(), false
	index, err := e.copyInto(ctx, d, a.IncomingQueue, func() {}, func() (uint64, error) {
		sealed = true
		if err := groups.Seal(r, q.ID); err != nil {
			return 0, err
		}
		l.arrivals.offer(a)
		run := l.cluster.Run()
		return l.commitMove(q, meta.ReturnQueue{ID: q.ID, Group: q.Group, Attempt: attempt.Queue.Attempt, To: run.Node, ToRun: run.Incarnation})
	})
	switch {
	case err == nil:
	case errors.Is(err, errClosing): // resolved by the group's next leader and by Recover
		return err
	default:
		if sealed {
			groups.Unseal(r, q.ID)
		}
		d.Abort()
		l.arrivals.withdraw(q.ID, a)
		if errors.Is(err, replica.ErrSteppedDown) {
			return errNotLed
		}
		l.log.Warn("queue did not become a classic one", "vhost", q.VHost, "queue", q.Name, "error", err)
		return moveError(q, err)
	}
	l.arrivals.withdraw(q.ID, a) // in case a different attempt succeeded
	l.replicas.Leave(r, q)
	l.log.Info("queue is a classic queue now", "vhost", q.VHost, "queue", q.Name, "took", time.Since(began))
	l.cluster.WaitApplied(l.tasks.Context(), index)
	return nil
}
