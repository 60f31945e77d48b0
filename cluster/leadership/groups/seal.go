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

// A quorum queue that leaves its group, for another one (regroup.go) or to become a classic queue (leadership/return.go), is sealed in the log of the group
// before the metadata agree. So no leader of the group that comes in between goes on with it. That ends the attempt instead, by which what may have been
// proposed is void, and opens the queue again, unless it has left by then.
//
// Only who has the engine of a queue seals it, and a sealed queue gets none. So no seal takes the place of another one.

// returnSeal is the seal of a queue that is to become a classic one.
const returnSeal = "\x01"

// regroupSeal returns the seal of a queue that is to go to another group by this attempt.
func regroupSeal(generation, attempt uint64) string {
	return string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, generation), attempt))
}

// generationIn returns the generation that a regroupSeal names; ok is false for another seal.
func generationIn(seal string) (generation uint64, ok bool) {
	if len(seal) != len(regroupSeal(0, 0)) {
		return 0, false
	}
	return binary.BigEndian.Uint64([]byte(seal)), true
}

// setState stores a state of a queue, or deletes it if value is empty.
func setState(r *replica.LeaderLog, id, name uint64, value string) <-chan error {
	op := &block.Op{Kind: block.OpState, Queue: id, Desc: block.Desc{Base: name, Size: uint32(len(value))}, Records: []byte(value)}
	if value == "" {
		op.Remove = []block.Desc{op.Desc}
	}
	return submit(r, op)
}

// Seal closes a queue that is to become a classic one to all later leaders of its group. It returns when that is committed. After an error it may be closed
// or not.
func Seal(r *replica.LeaderLog, id uint64) error {
	return <-setState(r, id, queue.ReservedState, returnSeal)
}

// Unseal opens a queue again that stays in its group. It does not wait: everything that is submitted afterwards comes behind.
func Unseal(r *replica.LeaderLog, id uint64) { setState(r, id, queue.ReservedState, "") }

func (t *ledGroup) sealed(id uint64) bool { return t.leaderLog.State(id, queue.ReservedState) != "" }

// resolve opens a sealed queue that has no engine, or deletes what the group has of it if it has left. The metadata have been up to date since it was sealed.
func (t *ledGroup) resolve(id uint64) {
	var end meta.Command = meta.ReturnQueue{ID: id, Group: t.group.id}
	if generation, ok := generationIn(t.leaderLog.State(id, queue.ReservedState)); ok {
		// The next generation has all nodes bring their clients back to it, who have lost the engine.
		end = meta.RegroupQueue{ID: id, From: t.group.id, To: t.group.id, Generation: generation}
	}
	if t.has(id) && !t.decide(end) {
		return
	}
	if !t.has(id) {
		t.release(id)
		return
	}
	t.noteDeparture() // of the former generation
	if <-setState(t.leaderLog, id, queue.ReservedState, "") == nil {
		t.engine(id)
	}
}

// has says whether the queue belongs to the group by the metadata of this node.
func (t *ledGroup) has(id uint64) bool {
	q := t.groups.opts.Cluster.State().QueueByID(id)
	return q != nil && q.Group == t.group.id
}

// decide proposes c until it is applied or never will be, and the metadata of this node say which. It returns false if the tenure ends before.
func (t *ledGroup) decide(c meta.Command) bool {
	g := t.groups
	for wait := tasks.FirstPause; ; wait = tasks.NextPause(wait) {
		ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), g.opts.Sessions.CallTimeout)
		_, err := g.opts.Cluster.Meta().Propose(ctx, c)
		if name := new(meta.NameError); errors.As(err, &name) {
			err = g.opts.Cluster.Meta().ReadIndex(ctx)
		}
		cancel()
		if err == nil {
			return true
		}
		if !t.pause(wait) {
			return false
		}
	}
}

// pause waits for a while, and returns false if the tenure ends before.
func (t *ledGroup) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.leaderLog.Over():
	case <-t.groups.opts.Tasks.Leaving():
	}
	return false
}

// Leave ends what this node, which has led it in this reign, has of a queue in its group: that is a classic one by now.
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

// forget takes out the engine of a queue that is sealed, and returns it; nil if there is none.
func (t *ledGroup) forget(id uint64) *engine {
	t.mu.Lock()
	e := t.engines[id]
	delete(t.engines, id)
	t.mu.Unlock()
	if e != nil {
		t.groups.opts.End(id, e.Queue)
	}
	return e
}

// departures is an id that no queue gets. Its state says at which index of the metadata the last seal was resolved.
const departures = queueMask

// noteDeparture comes before a seal goes, see outdated.
func (t *ledGroup) noteDeparture() {
	t.noting.Lock() // the greatest index is the last one
	defer t.noting.Unlock()
	setState(t.leaderLog, departures, 0, string(binary.BigEndian.AppendUint64(nil, t.groups.opts.Cluster.State().Index())))
}

// release deletes what the group has of a sealed queue that has left it, the seal included. It returns when the queue may come back. One at a time: a second
// one must not delete what has come back.
func (t *ledGroup) release(id uint64) {
	t.releasing.Lock()
	defer t.releasing.Unlock()
	if !t.sealed(id) || t.has(id) {
		return
	}
	t.noteDeparture()
	t.leaderLog.DropQueue(id)
	<-submit(t.leaderLog, &block.Op{Kind: block.OpBarrier})
}

// outdated says whether the metadata of this node may have a queue in the group that has left it, or is of a later generation. Without its seal
// nothing else would keep that from getting an engine, which would confirm messages that nobody ever gets, or which no other node could use.
func (t *ledGroup) outdated() bool {
	left := t.leaderLog.State(departures, 0)
	return len(left) == 8 && t.groups.opts.Cluster.State().Index() < binary.BigEndian.Uint64([]byte(left))
}
