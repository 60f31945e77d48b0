package groups

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
)

// The node's store has the queues of groups under ids of their own: the highest bit is set, then comes the group, and the queue. Under its own id it
// may have what a queue left that was a classic one before, and another group may have what is left of an attempt to convert it.
const (
	replicatedLog = 1 << 63
	groupShift    = 40
	queueMask     = 1<<groupShift - 1
)

// parts returns what an id of the store stands for; ok is false for those of classic queues.
func parts(id uint64) (group, queue uint64, ok bool) {
	return id &^ replicatedLog >> groupShift, id & queueMask, id&replicatedLog != 0
}

// Replicated reports whether an id of the store belongs to a group.
func Replicated(id uint64) bool { return id&replicatedLog != 0 }

// Known says whether the node's store has something under id that belongs to a queue of the state; ok is false for ids of no group. The queue may be on
// its way to that group, whose log says what of it counts.
func Known(s *meta.State, id uint64) (known, ok bool) {
	_, queue, ok := parts(id)
	return ok && s.QueueByID(queue) != nil, ok
}

// nodeStore is the node's store as a group uses it.
type nodeStore struct {
	log   block.Log
	group uint64
}

func (s nodeStore) id(queue uint64) uint64 { return replicatedLog | s.group<<groupShift | queue }

// Submit implements block.Log. The op's queue is changed, which its owner does not look at.
func (s nodeStore) Submit(op *block.Op) {
	op.Queue = s.id(op.Queue & queueMask)
	s.log.Submit(op)
}

// Load implements block.Log.
func (s nodeStore) Load(queue uint64, d block.Desc) ([]byte, error) {
	return s.log.Load(s.id(queue), d)
}

// DropQueue implements block.Log.
func (s nodeStore) DropQueue(queue uint64) { s.log.DropQueue(s.id(queue)) }
