package cluster

import "github.com/brokerd/brokerd/cluster/meta"

// endOwner deletes the exclusive queues of a connection of this node that has ended.
func (b *Broker) endOwner(run meta.Owner, connection uint64) {
	b.cluster.ProposeUntilDone("delete exclusive queues", meta.EndOwner{Owner: run, Connection: connection})
}

// dropOrphan has q deleted if it is exclusive to a connection of this node that has ended. A declare that the client has given up may be on its way
// for longer than the word of the connection's end. It does not wait.
func (b *Broker) dropOrphan(q *meta.Queue) {
	if q.Connection == 0 || q.Owner != b.cluster.Run() {
		return
	}
	if _, open := b.owners.Load(q.Connection); !open {
		b.tasks.Spawn(func() { b.endOwner(q.Owner, q.Connection) })
	}
}
