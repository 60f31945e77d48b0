package leadership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

const shelfTime, shelfPoll = 30 * time.Second, 100 * time.Millisecond

// Leave drains this node, removes it from the cluster, and returns how many queues were moved. The
// node stays in service if queues remain that another node could take. If no node could, it stays
// for the sake of durable queues, unless force is set, which discards them.
//
// On success Leave calls Options.Left. The node must then shut down, and can rejoin only with an
// empty data directory. Errors are membership.ErrFormation for the only node of a cluster,
// ErrCannotMove, and those of meta.
func (l *Leaders) Leave(ctx context.Context, force bool) (moved int, err error) {
	n := l.cluster.State().Node(l.cluster.NodeID())
	if n == nil {
		return 0, &meta.NameError{Err: meta.ErrNoNode, Name: l.cluster.NodeID()}
	}
	members, err := l.cluster.Meta().Members()
	if err != nil {
		return 0, err
	}
	if len(members) < 2 {
		return 0, fmt.Errorf("%w: node %s is alone, there is no cluster to leave", membership.ErrFormation, n.DisplayName)
	}
	led, durable := l.movable()
	if !durable.Empty() && !force && len(l.successors()) == 0 {
		// Fail before Drain disconnects any clients.
		return 0, fmt.Errorf("%w; node %s leads %s and stays in the cluster", l.whyNoSuccessor(), n.DisplayName, durable.Text("durable queue"))
	}
	drained := l.drainToLeave(ctx)
	// A shelf does not move, but ends by itself. Forget refuses to destroy one that takes longer.
	for began := time.Now(); l.cluster.State().ShelvesOn(n.Name) > 0 && time.Since(began) < shelfTime && ctx.Err() == nil; {
		tasks.Sleep(ctx, shelfPoll)
	}
	err = l.cluster.Meta().ReadIndex(ctx) // a node may have come back
	left, durable := l.movable()
	moved = max(led.Queues-left.Queues, 0)
	switch {
	case err != nil:
	case !left.Empty() && (l.hasSuccessor() || !durable.Empty() && !force):
		if drained == nil {
			drained = errCannotMove("%s came meanwhile", left.Text("queue"))
		}
		err = fmt.Errorf("%w; node %s stays in the cluster and keeps them: let it leave again when other nodes can take them, "+
			"or delete them before if they may be lost", drained, n.DisplayName)
	default:
		if err = l.replicas.Vacate(ctx); err == nil || force {
			err = l.depart(ctx, n, force && (!left.Empty() || l.cluster.State().ShelvesOn(n.Name) > 0))
		}
	}
	if err != nil && l.cluster.State().Node(n.Name) != nil {
		err = errors.Join(err, l.Resume(context.WithoutCancel(ctx)))
	}
	if err != nil {
		return moved, err
	}
	l.opts.Host.Removed(nil)
	return moved, nil
}

// drainToLeave is Drain, but waits for a majority as the rest of Leave does.
func (l *Leaders) drainToLeave(ctx context.Context) error {
	for backoff := new(tasks.Backoff); ; {
		err := l.Drain(ctx)
		_, notBegun := errors.AsType[notBegunError](err)
		passing := errors.Is(err, meta.ErrTimeout) || errors.Is(err, meta.ErrLeadershipLost)
		if !notBegun || !passing || !backoff.Wait(ctx) {
			return err
		}
	}
}

// depart removes this node, n. Changes do not wait for a removed node, so it would route the messages
// of any client that has come since the drain by old bindings.
func (l *Leaders) depart(ctx context.Context, n *meta.Node, force bool) error {
	l.draining.Lock()
	defer l.draining.Unlock()
	l.dismissClients()
	return l.cluster.Forget(ctx, n, force)
}

// movable counts the non-exclusive classic queues that this node leads, and the durable ones among
// them.
func (l *Leaders) movable() (all, durable membership.Holdings) {
	for q := range l.cluster.State().AllQueues() {
		if q.Leader != l.cluster.NodeID() || q.Exclusive {
			continue
		}
		all.Add(q)
		if q.Durable {
			durable.Add(q)
		}
	}
	return all, durable
}
