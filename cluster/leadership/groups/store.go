package groups

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
)

// The node's store holds a quorum queue under an id made of the top bit, the group id and the queue
// id. This separates it from garbage left by the same queue as a classic queue or in another group.
const (
	replicatedLog = 1 << 63
	groupShift    = 40
	queueMask     = 1<<groupShift - 1
)

// splitStoreID decodes a store id. ok is false if it belongs to a classic queue.
func splitStoreID(id uint64) (group, queue uint64, ok bool) {
	return id &^ replicatedLog >> groupShift, id & queueMask, id&replicatedLog != 0
}

// Replicated reports whether a store id belongs to a group.
func Replicated(id uint64) bool { return id&replicatedLog != 0 }

// QueueOf returns the queue to which a store id belongs. ok is false if it is not a group's id.
func QueueOf(id uint64) (queue uint64, ok bool) {
	_, queue, ok = splitStoreID(id)
	return queue, ok
}

// HasMember reports whether node is a member of the group to which a store id belongs.
func HasMember(s *meta.State, id uint64, node string) bool {
	group, _, ok := splitStoreID(id)
	def := s.ReplicaGroup(group)
	return ok && def != nil && slices.Contains(def.Members, node)
}

// nodeStore is a group's view of the node's store. It translates queue ids to store ids.
type nodeStore struct {
	log   block.Log
	group uint64
}

func (s nodeStore) id(queue uint64) uint64 { return replicatedLog | s.group<<groupShift | queue }

// Submit implements block.Log. It overwrites op.Queue, which the owner does not read again.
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

// Lean implements block.LeanLog.
func (s nodeStore) Lean() bool {
	log, ok := s.log.(block.LeanLog)
	return ok && log.Lean()
}

// Settled implements block.LeanLog.
func (s nodeStore) Settled(queue uint64, d block.Desc, settled block.Settled) {
	if log, ok := s.log.(block.LeanLog); ok {
		log.Settled(s.id(queue), d, settled)
	}
}
