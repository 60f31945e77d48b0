package cluster

import "github.com/brokerd/brokerd/cluster/meta"

// endOwner deletes the exclusive queues of a connection of this node that has ended.
func (b *Broker) endOwner(run meta.Owner, connection uint64) {
	b.cluster.ProposeUntilDone("delete exclusive queues", meta.EndOwner{Owner: run, Connection: connection})
}

// dropOrphan deletes q in the background if it is exclusive to a closed connection of this node. An
// abandoned declare can be committed after the end of its connection.
func (b *Broker) dropOrphan(q *meta.Queue) {
	if q.Connection == 0 || q.Owner != b.cluster.Run() {
		return
	}
	if _, open := b.owners.Load(q.Connection); !open {
		b.tasks.Spawn(func() { b.endOwner(q.Owner, q.Connection) })
	}
}

// ownerOf returns the key of the user whose connection to this node owns q, or "".
func (b *Broker) ownerOf(q *meta.Queue) string {
	if user, ok := b.owners.Load(q.Connection); ok && q.Owner.Node == b.opts.NodeID {
		return user.(string)
	}
	return ""
}
