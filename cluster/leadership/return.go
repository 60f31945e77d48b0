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

// A quorum queue becomes a classic one on the node that leads its group, which has all messages: that writes them to its own log, under an id that was never
// used before, while the queue goes on, and holds it still for the last of them. Before the metadata agree the queue is sealed in the log of its
// group (groups/seal.go).

// Return makes a quorum queue a classic one, while clients go on using it. It returns when that is so. Errors are those of Convert.
func (l *Leaders) Return(ctx context.Context, vhost, name string) error {
	if err := l.upToDate(ctx); err != nil {
		return groups.Refuse(ErrCannotConvert, err)
	}
	if err := l.cluster.State().CheckReturns(); err != nil { // the leader of the group may not know what it is asked for
		return err
	}
	return l.asLeader(ctx, ErrCannotConvert, vhost, name, func(q *meta.Queue) error {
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

// returnHere makes a queue of a group that this node leads a classic one.
func (l *Leaders) returnHere(ctx context.Context, id uint64) error {
	q, e, r := l.ledInGroup(id)
	if q == nil {
		return errNotLed
	}
	if n := l.cluster.State().Node(l.cluster.NodeID()); n == nil || n.Draining {
		return errCannotMove("node %s is being drained", l.cluster.NodeName(l.cluster.NodeID()))
	}
	return l.away(ctx, e, func(work context.Context) error { return l.runReturn(work, e, q, r) })
}

func (l *Leaders) runReturn(ctx context.Context, e *ledQueue, q *meta.Queue, r *replica.LeaderLog) error {
	began := time.Now()
	proposing, cancel := context.WithTimeout(ctx, l.opts.CommitTimeout)
	attempt, err := l.cluster.Meta().Propose(proposing, meta.ReturnQueue{ID: q.ID, Group: q.Group})
	cancel()
	if err != nil {
		return stays(q, err)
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
	case errors.Is(err, errClosing): // whoever leads the group next finds out, and so does the next start of this node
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
		return stays(q, err)
	}
	l.arrivals.withdraw(q.ID, a) // it may be another attempt that has succeeded
	l.replicas.Leave(r, q)
	l.log.Info("queue is a classic queue now", "vhost", q.VHost, "queue", q.Name, "took", time.Since(began))
	l.cluster.WaitApplied(l.tasks.Context(), index)
	return nil
}
