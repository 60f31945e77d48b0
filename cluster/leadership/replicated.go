package leadership

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

func (l *Leaders) newReplicas() *groups.Groups {
	return groups.New(groups.Options{
		Cluster: l.cluster, Tasks: l.tasks, Links: l.links, Dir: l.opts.ReplicaDir, Mark: l.opts.ReplicaMark,
		Store: l.opts.Store, Stored: l.opts.Store.Recovered,
		Start: l.startReplicated, End: l.endReplicated, AwaitClients: l.awaitConverted, CallTimeout: l.handles.opts.CallTimeout,
		Settings: l.opts.Groups, Machine: l.opts.Machine, Deletion: l.opts.Deletion,
		Budget: l.opts.Budget, Logger: l.log,
	})
}

// startReplicated implements groups.Options.Start.
func (l *Leaders) startReplicated(id, group uint64, r *replica.LeaderLog, o queue.Options) groups.Engine {
	l.opts.Effect.RLock()
	defer l.opts.Effect.RUnlock()
	q := l.cluster.State().QueueOrShelf(id)
	if q == nil || q.Group != group {
		return nil
	}
	epoch := groups.EpochOf(q, r.ID())
	o.Recovered, o.Replicated, o.Lead, o.Epoch = r.Recovered(id), true, r, epoch
	e := l.opts.NewEngine(q, o)
	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()
	// An engine of an earlier epoch may start late, and must not replace a newer one.
	if there := l.queues.led[id]; there == nil || there.engine.Running().Epoch() < epoch {
		running, _ := e.Running().(*queue.Queue)
		l.queues.led[id] = &ledQueue{def: q, engine: e, queue: running, left: make(chan struct{})}
	}
	return e.Running()
}

// endReplicated implements groups.Options.End.
func (l *Leaders) endReplicated(id uint64, ended groups.Engine) {
	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()
	if e := l.queues.led[id]; e != nil && e.engine.Running() == ended {
		delete(l.queues.led, id)
	}
}

// ledInGroup returns the definition, engine and leader log of a quorum queue. All are nil if this
// node does not lead it.
func (l *Leaders) ledInGroup(id uint64) (*meta.Queue, *ledQueue, *replica.LeaderLog) {
	q := l.cluster.State().QueueByID(id)
	if q == nil || q.Group == 0 {
		return nil, nil, nil
	}
	l.replicas.Led(q) // a queue that nobody has used has no engine yet
	e, r := l.queues.get(id), l.replicas.LeaderLog(q.Group)
	if e == nil || r == nil || e.engine.Running().Epoch() != groups.EpochOf(q, r.ID()) {
		return nil, nil, nil
	}
	return q, e, r
}

// noticed dispatches a notice from another node.
func (l *Leaders) noticed(node string, n *peerv1.Notice) {
	if n.GetLeads() != nil || n.GetAttached() != nil || n.GetLevel() != nil || n.GetLeaderless() != nil || n.GetVoting() != nil {
		l.replicas.Noticed(node, n)
		return
	}
	l.cluster.Noticed(node, n)
}

// LeaderOf returns the id of the node that leads a queue, "" if that is not known.
func (l *Leaders) LeaderOf(q *meta.Queue) string {
	if q.Group != 0 {
		return l.replicas.Leader(q.Group)
	}
	return q.Leader
}

// FollowGroups opens the groups that this node has joined in s. It is called while a metadata
// change is applied and does not block.
func (l *Leaders) FollowGroups(s *meta.State) { l.replicas.Follow(s) }

// Replicas returns the Raft groups of quorum queues.
func (l *Leaders) Replicas() *groups.Groups { return l.replicas }
