package replica

import (
	"errors"
	"fmt"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// ErrSteppedDown fails operations once their reign is over. It leaves open whether what was under way has been stored.
var ErrSteppedDown = errors.New("this node does not lead the group any more")

// LeaderLog is the time in which this node leads the group, and the log of the queue engines that run in it: it implements [block.Log]. Done
// means that a majority of the members, this one among them, has synced the operation. An engine lives for one reign: nothing that it had
// in hand is proposed in another.
//
// When it is over everything fails with ErrDeposed: an engine delivers no message above the last
// mark that is stored, so it runs dry by itself.
type LeaderLog struct {
	g *Group
	// id is the index of the entry with which it began, term that of Raft.
	id, term uint64

	mu   sync.Mutex
	ops  []*block.Op // submitted
	over bool
	wake chan struct{} // capacity 1
	done chan struct{} // closed when it is over
}

var _ block.Log = (*LeaderLog)(nil)

func newLeaderLog(g *Group, term uint64) *LeaderLog {
	return &LeaderLog{g: g, term: term, wake: make(chan struct{}, 1), done: make(chan struct{})}
}

// ID is a number that is greater than that of all earlier reigns of the group.
func (r *LeaderLog) ID() uint64 { return r.id }

// Term is Raft's. Later reigns have a greater one, or the same.
func (r *LeaderLog) Term() uint64 { return r.term }

// Over is closed when the reign is over, as far as this node knows.
func (r *LeaderLog) Over() <-chan struct{} { return r.done }

// Recovered returns what an engine begins with. All that was committed before this reign is in it.
func (r *LeaderLog) Recovered(queue uint64) *block.Recovered { return r.g.member.recovered(queue) }

// Queues returns the queues that the group has.
func (r *LeaderLog) Queues() []uint64 { return r.g.Queues() }

// State returns the state of that name that was committed for a queue, "" if there is none.
func (r *LeaderLog) State(queue, name uint64) string { return r.g.State(queue, name) }

// ProposeNoop adds an entry that changes nothing. With it the other members learn that those before are committed.
func (r *LeaderLog) ProposeNoop() { r.DropQueue(0) } // there is none

// Pauses returns a number that grows whenever this process has stood still for so long that there may be another leader. It does not wait.
func (r *LeaderLog) Pauses() uint32 { return r.g.pauses.count() }

// Submit implements block.Log. What is written only to free memory goes to this node's store.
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
	if !over {
		r.ops = append(r.ops, op)
	}
	r.mu.Unlock()
	if over {
		if op.Owner == nil || op.Owner.Claim(op) {
			finish(op, ErrSteppedDown)
		}
		return
	}
	r.wakeProposer()
}

func (r *LeaderLog) wakeProposer() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Load implements block.Log.
func (r *LeaderLog) Load(queue uint64, d block.Desc) ([]byte, error) {
	if d.Spill {
		return r.g.member.store.Load(queue, d)
	}
	records, err := r.g.member.load(queue, d)
	if errors.Is(err, block.ErrCorrupt) && r.g.member.find(queue, d) != nil && r.g.hasOthers() {
		// The engine would give up the messages, on all members. Others have them, and are to lead.
		go r.g.yield(err)
		return nil, fmt.Errorf("this member cannot read what it has, and hands over the lead: %v", err) // not as block.ErrCorrupt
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
	r.ops = nil
	return ops
}

// end ends the reign. The proposer answers what was submitted before.
func (r *LeaderLog) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.over {
		r.over = true
		close(r.done)
	}
}

// finish tells the owner of a claimed op.
func finish(op *block.Op, err error) {
	if op.Owner != nil {
		op.Owner.Done(op, err)
	}
}
