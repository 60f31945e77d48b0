package replica

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
)

// ErrSteppedDown fails operations whose epoch has ended. An operation that was in flight may still
// be committed.
var ErrSteppedDown = errors.New("this node does not lead the group any more")

// LeaderLog is the [block.Log] of the queue engines on this node for one epoch. An operation
// completes when any majority of the members has synced it. An engine must not outlive its
// LeaderLog: its pending operations are never proposed in another epoch.
//
// After the epoch ends, operations fail with ErrSteppedDown. The engine then cannot raise its
// delivered mark, so it stops delivering even if nothing else tells it to.
type LeaderLog struct {
	g *Group
	// id is the epoch, and term the Raft term in which it started.
	id, term uint64

	mu     sync.Mutex
	ops    []*block.Op // submitted, not yet collected by the proposer
	bytes  int         // of the blocks in ops, at their submission
	urgent bool        // one of ops is not lazy, or has waited for lazyPause
	lazy   *time.Timer // calls hurry; nil until it is needed
	over   bool
	wake   chan struct{} // capacity 1: wakes the proposer
	done   chan struct{} // closed when over is set
}

var _ block.Log = (*LeaderLog)(nil)

func newLeaderLog(g *Group, term uint64) *LeaderLog {
	return &LeaderLog{g: g, term: term, wake: make(chan struct{}, 1), done: make(chan struct{})}
}

// ID returns the epoch, which is greater than all earlier epochs of the group.
func (r *LeaderLog) ID() uint64 { return r.id }

// Term returns the Raft term. One term may contain several epochs.
func (r *LeaderLog) Term() uint64 { return r.term }

// Over returns a channel that is closed when this node learns that the epoch has ended.
func (r *LeaderLog) Over() <-chan struct{} { return r.done }

// Recovered returns the data from which a queue's engine starts. It includes everything committed
// before this epoch.
func (r *LeaderLog) Recovered(queue uint64) *block.Recovered { return r.g.member.recovered(queue) }

// Queues returns the ids of the queues that have data in the group.
func (r *LeaderLog) Queues() []uint64 { return r.g.Queues() }

// State returns the committed value of a queue's named state, or "" if there is none.
func (r *LeaderLog) State(queue, name uint64) string { return r.g.State(queue, name) }

// ProposeNoop appends a no-op, from which followers learn that earlier entries are committed.
func (r *LeaderLog) ProposeNoop() { r.DropQueue(0) } // no queue has id 0

// Pauses returns a counter that increases whenever this process was suspended for long enough that
// another leader may have been elected. It does not block.
func (r *LeaderLog) Pauses() uint32 { return r.g.pauses.count() }

// Submit implements block.Log. Spilled blocks, which are written only to free memory, go to this
// node's store and are not replicated.
func (r *LeaderLog) Submit(op *block.Op) {
	switch op.Kind {
	case block.OpPut:
		if op.Desc.Spill {
			r.g.member.store.Submit(op)
			return
		}
	case block.OpDelete:
		var spilled []block.Desc
		for _, d := range op.Remove {
			if d.Spill {
				spilled = append(spilled, d)
			}
		}
		if len(spilled) > 0 {
			r.g.member.store.Submit(&block.Op{Kind: block.OpDelete, Queue: op.Queue, Remove: spilled, Lazy: true})
		}
	}
	r.mu.Lock()
	over := r.over
	wake := !over && r.add(op)
	r.mu.Unlock()
	if over {
		if op.Owner == nil || op.Owner.Claim(op) {
			finish(op, ErrSteppedDown)
		}
		return
	}
	if wake {
		tasks.Signal(r.wake)
	}
}

// add queues op, and reports whether that may make an entry due. The caller holds mu.
func (r *LeaderLog) add(op *block.Op) bool {
	r.ops, r.bytes = append(r.ops, op), r.bytes+int(op.Desc.Size)
	switch {
	case r.urgent:
		return r.bytes >= maxEntry
	case !op.Lazy:
		r.urgent = true
	case r.lazy == nil:
		r.lazy = time.AfterFunc(lazyPause, r.hurry)
	case len(r.ops) == 1:
		r.lazy.Reset(lazyPause)
	}
	return r.urgent
}

// hurry ends the wait of lazy operations.
func (r *LeaderLog) hurry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.urgent = len(r.ops) > 0
	tasks.Signal(r.wake)
}

func (r *LeaderLog) waiting() (urgent bool, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.urgent, r.bytes
}

// Load implements block.Log.
func (r *LeaderLog) Load(queue uint64, d block.Desc) ([]byte, error) {
	if d.Spill {
		return r.g.member.store.Load(queue, d)
	}
	records, err := r.g.member.load(queue, d)
	if errors.Is(err, block.ErrCorrupt) && r.g.member.find(queue, d) != nil && r.g.hasOthers() {
		// On block.ErrCorrupt the engine would delete the messages on all members. Hide that error,
		// and let a member with an intact copy lead.
		r.g.noteDamage(err)
		go r.g.yield(err)
		return nil, fmt.Errorf("this member cannot read what it has, and hands over the lead: %v", err)
	}
	return records, err
}

// DropQueue implements block.Log: the queue is deleted on all members.
func (r *LeaderLog) DropQueue(queue uint64) {
	r.Submit(&block.Op{Kind: opDropQueue, Queue: queue})
}

func (r *LeaderLog) take() []*block.Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	ops := r.ops
	r.ops, r.bytes, r.urgent = nil, 0, false
	if r.lazy != nil {
		r.lazy.Stop()
	}
	return ops
}

// end ends the epoch. The proposer still answers the operations submitted so far.
func (r *LeaderLog) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.over {
		r.over = true
		close(r.done)
	}
}

// finish reports the result of a claimed op to its owner.
func finish(op *block.Op, err error) {
	if op.Owner != nil {
		op.Owner.Done(op, err)
	}
}
