package meta

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A change is answered when all nodes have applied it. So that a slow disk does not delay that, the
// leader and the followers alike go on from a buffer (package raftlag).

const (
	// maxUnsynced bounds the bytes in the buffer.
	maxUnsynced = 4 << 20
	// bufferRoom is the free disk space that the buffer needs. With less, a write may fail, and a
	// proposer must learn that while the command can still be refused.
	bufferRoom = 32 << 20
)

func newLog(o Options, db *logStore) *raftlag.Log {
	return raftlag.New(raftlag.Options{Node: o.NodeID, Store: machineLog{db, o.Machine}, Followers: true,
		Budget: &raftlag.Budget{Limit: maxUnsynced},
		Allowed: func() bool {
			free, err := o.Machine.FreeBytes(o.Dir)
			return err == nil && free >= bufferRoom
		}})
}

// machineLog lets a simulated disk delay the writes of a log.
type machineLog struct {
	*logStore
	machine machine.Machine
}

// StoreLogs implements raft.LogStore.
func (l machineLog) StoreLogs(entries []*raft.Log) error {
	l.machine.AwaitDisk()
	return l.logStore.StoreLogs(entries)
}

// leavesNoTrace reports whether commands and their changes may take effect on a node that has not
// synced them. The node's other files must never depend on an entry that its log lacks: if it were
// recovered as the only survivor, it would find the files of a queue that it does not know. So only
// changes of the topology qualify, except those of the queues that this node may store.
func leavesNoTrace(node string, commands []actedCommand, changes []Change) bool {
	for _, c := range commands {
		if !OfTopology(c.Command) {
			return false
		}
	}
	for _, c := range changes {
		switch e := c.Entity().(type) {
		case *Queue:
			if e.Group != 0 || (e.Leader == node && e.Lasts(ThroughRestart)) {
				return false
			}
		case *Node, *ReplicaGroup:
			return false
		}
	}
	return true
}

// awaitSync waits until this node's log has the entries up to index, and fails if they cannot be
// written. A damaged log is excused: its repair needs a snapshot, which then stores what is applied.
func (g *Group) awaitSync(index uint64) error {
	err := g.log.Await(index)
	if errors.Is(err, ErrDamaged) || g.db.damage.Load() != nil {
		return nil
	}
	return err
}

// insistOnSync repeats awaitSync until it succeeds or the member stops. A leader could answer no
// proposal meanwhile, so it resigns.
func (g *Group) insistOnSync(index uint64) error {
	for {
		err := g.awaitSync(index)
		if err == nil {
			return nil
		}
		if t := g.term.Load(); t != nil {
			g.resign(t)
		}
		if !tasks.SleepUnless(g.stop, retryPause) {
			// The entry is committed. A wrapped ENOSPC would make its proposer send it again.
			return fmt.Errorf("%w: log entry %d is not written: %s", ErrShutdown, index, err.Error())
		}
	}
}
