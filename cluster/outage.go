package cluster

import (
	"errors"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// silenceTimeout implements membership.Options.SilenceTimeout.
func (b *Broker) silenceTimeout() time.Duration {
	if !b.Adopted(upgrade.SilenceTimeout) {
		return 0
	}
	return b.opts.SilenceTimeout
}

// takeName deletes the exclusive queue r if the cluster has lost its node. A client that declares
// such a queue is most likely its owner, and has reconnected. The node keeps everything else.
func (a *Access) takeName(r resource) {
	b := a.broker
	q := b.State().Queue(r.vhost, r.name)
	if q == nil || !q.Exclusive || reserved(q.Name) || q.Leader == b.opts.NodeID || b.silenceTimeout() == 0 {
		return
	}
	// A node that has started during the silence awaits nobody, but the metadata's leader may.
	if !b.cluster.Awaits(q.Leader) && !b.cluster.Deserted(q.Leader) {
		return
	}
	exists := func() bool { return b.State().QueueByID(q.ID) != nil }
	b.cluster.WaitBack(a.context(), q.Leader, b.opts.NodeTimeout+b.opts.CommitTimeout, func() bool { return !exists() || b.cluster.Deserted(q.Leader) })
	if !exists() || !b.cluster.Deserted(q.Leader) {
		return
	}
	if _, err := a.propose(meta.DeleteQueue{VHost: q.VHost, Name: q.Name, ID: q.ID}); err == nil { // else the declare finds it locked
		b.log.Warn("an exclusive queue of a silent node was deleted, because a client declares it here",
			"vhost", q.VHost, "queue", q.Name, "node", b.cluster.NodeName(q.Leader))
	}
}

// dispossessed returns the owner of q for closing, if another node has deleted q by takeName. Any
// other deletion asks the engine first, or ends the connection anyway. s no longer has q, but the
// engine still exists. mu is held.
func (b *Broker) dispossessed(q *meta.Queue, s *meta.State) []revocation {
	if !q.Exclusive || q.Owner != b.cluster.Run() || s.VHost(q.VHost) == nil {
		return nil
	}
	_, open := b.owners.Load(q.Connection)
	if e := b.engines.get(q.ID); !open || e == nil || e.queue.AskedToDelete() {
		return nil
	}
	if n := s.Node(b.opts.NodeID); n == nil || n.Ended {
		return nil
	}
	return []revocation{b.usage.revoke(errors.New("another connection has declared an exclusive queue of this one while the node was silent"),
		func(a *Access) bool { return a.conn.id == q.Connection })}
}
