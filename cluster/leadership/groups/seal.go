package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A seal is a marker in a group's log that stops a queue from getting an engine. It is committed
// before the metadata moves the queue to another group (regroup.go) or makes it a classic queue
// (leadership/return.go). A new leader that finds a seal ends the attempt in the metadata, which
// invalidates any proposal in flight. It then unseals the queue, unless the queue has already left.
//
// Only the owner of a queue's engine seals it, and a sealed queue gets no new engine, so one seal
// never overwrites another.
//
// An engine that has decided a conditional deletion stores queue.DeletionSeal. A new leader that
// finds it completes the deletion. Older releases take it for a returnSeal, and keep the queue.

// returnSeal is the seal of a queue that is becoming a classic queue.
const returnSeal = "\x01"

// regroupSeal returns the seal for an attempt to move a queue to another group.
func regroupSeal(generation, attempt uint64) string {
	return string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, generation), attempt))
}

// generationIn returns the generation in a regroupSeal. ok is false for other seals.
func generationIn(seal string) (generation uint64, ok bool) {
	if len(seal) != len(regroupSeal(0, 0)) {
		return 0, false
	}
	return binary.BigEndian.Uint64([]byte(seal)), true
}

// setState stores a named value for a queue in the log, or deletes it if value is empty.
func setState(r *replica.LeaderLog, id, name uint64, value string) <-chan error {
	op := &block.Op{Kind: block.OpState, Queue: id, Desc: block.Desc{Base: name, Size: uint32(len(value))}, Records: []byte(value)}
	if value == "" {
		op.Remove = []block.Desc{op.Desc}
	}
	return submit(r, op)
}

// Seal stops later leaders of the group from serving a queue that is becoming a classic queue. It
// waits for the commit. After an error the queue may or may not be sealed.
func Seal(r *replica.LeaderLog, id uint64) error {
	return <-setState(r, id, block.ReservedState, returnSeal)
}

// Unseal undoes Seal. It does not wait, because later operations follow it in the log.
func Unseal(r *replica.LeaderLog, id uint64) { setState(r, id, block.ReservedState, "") }

func (t *ledGroup) sealed(id uint64) bool { return t.leaderLog.State(id, block.ReservedState) != "" }

func (t *ledGroup) condemned(id uint64) bool {
	return t.leaderLog.State(id, block.ReservedState) == queue.DeletionSeal
}

// resolve unseals a queue that has no engine, or deletes the group's copy if the queue has left.
// It deletes a condemned queue. This node's metadata must be at least as recent as the seal.
func (t *ledGroup) resolve(id uint64) {
	var end meta.Command = meta.ReturnQueue{ID: id, Group: t.group.id}
	if generation, ok := generationIn(t.leaderLog.State(id, block.ReservedState)); ok {
		// A new generation makes all nodes re-attach their clients, which lost the engine.
		end = meta.RegroupQueue{ID: id, From: t.group.id, To: t.group.id, Generation: generation}
	}
	if q := t.groups.opts.Cluster.State().QueueByID(id); q != nil && t.condemned(id) {
		end = t.groups.opts.Deletion(q)
	}
	if t.has(id) && !t.decide(end) {
		return
	}
	if t.shelved(id) {
		t.shelve(id)
		return
	}
	if !t.has(id) {
		t.release(id)
		return
	}
	t.noteDeparture() // of the previous generation
	if <-setState(t.leaderLog, id, block.ReservedState, "") == nil {
		t.engine(id)
	}
}

// has reports whether this node's metadata places the queue in the group.
func (t *ledGroup) has(id uint64) bool {
	q := t.groups.opts.Cluster.State().QueueByID(id)
	return q != nil && q.Group == t.group.id
}

// decide proposes c until it is applied or definitely rejected, and this node's metadata shows
// which. It returns false if the epoch ends first.
func (t *ledGroup) decide(c meta.Command) bool {
	g := t.groups
	for backoff := new(tasks.Backoff); ; {
		ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), g.opts.CallTimeout)
		_, err := g.opts.Cluster.Meta().Propose(ctx, c)
		if name := new(meta.NameError); errors.As(err, &name) {
			err = g.opts.Cluster.Meta().ReadIndex(ctx)
		}
		cancel()
		if err == nil {
			return true
		}
		if !t.pause(backoff.Next()) {
			return false
		}
	}
}

// pause sleeps for d. It returns false if the epoch ends or the node shuts down first.
func (t *ledGroup) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.leaderLog.Over():
	case <-t.groups.opts.Tasks.Leaving():
	}
	return false
}

// Leave ends the engine and deletes the group's copy of q, which has become a classic queue. It
// does nothing if the epoch of r is over.
func (g *Groups) Leave(r *replica.LeaderLog, q *meta.Queue) {
	t := g.ledGroupOf(q.Group)
	if t == nil || t.leaderLog != r {
		return
	}
	if e := t.forget(q.ID); e != nil {
		e.StepDown()
	}
	g.opts.Tasks.Spawn(func() { t.release(q.ID) })
}

// forget unregisters and returns the engine of a sealed queue, or nil if it has none.
func (t *ledGroup) forget(id uint64) *engine {
	t.mu.Lock()
	e := t.engines[id]
	delete(t.engines, id)
	t.mu.Unlock()
	if e != nil {
		t.groups.opts.End(id, e.Engine)
	}
	return e
}

// departures is a reserved queue id. Its state holds the metadata index at which the last seal was
// resolved.
const departures = queueMask

// noteDeparture stores the metadata index. It must precede the removal of a seal; see outdated.
func (t *ledGroup) noteDeparture() {
	t.noting.Lock() // keeps the stored index monotonic
	defer t.noting.Unlock()
	setState(t.leaderLog, departures, 0, string(binary.BigEndian.AppendUint64(nil, t.groups.opts.Cluster.State().Index())))
}

// release deletes the group's copy of a sealed queue that has left, including the seal. The queue
// can re-enter once it returns. Calls are serialized, so that a second one cannot delete a queue
// that has re-entered.
func (t *ledGroup) release(id uint64) {
	t.releasing.Lock()
	defer t.releasing.Unlock()
	if !t.sealed(id) || t.has(id) || t.shelved(id) {
		return
	}
	t.noteDeparture()
	t.leaderLog.DropQueue(id)
	<-submit(t.leaderLog, &block.Op{Kind: block.OpBarrier})
}

// outdated reports whether this node's metadata predates the last removal of a seal. It may then
// list a queue that has left, whose engine would confirm messages that are never delivered, or an
// old generation, whose engine no other node could use.
func (t *ledGroup) outdated() bool {
	left := t.leaderLog.State(departures, 0)
	return len(left) == 8 && t.groups.opts.Cluster.State().Index() < binary.BigEndian.Uint64([]byte(left))
}
