package groups

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/replica"
)

// Engine is a running queue or stream. The methods are those of queue.Queue.
type Engine interface {
	handle.Leader
	Epoch() uint64
	Begin()
	FlushGone()
	Stop()
	StepDown()
	Retire()
	Shelve()
}

// engine is a running queue together with its access to the group's log.
type engine struct {
	Engine
	log engineLog
}

// resumeTime is how long engines stay paused after a leadership transfer returns. If it succeeded,
// they have stepped down by then.
const resumeTime = 200 * time.Millisecond

// quiesce calls queue.Quiesce.
func quiesce(engines map[uint64]*engine) (resume func()) {
	list := make([]*queue.Queue, 0, len(engines))
	for _, e := range engines {
		if q, ok := e.Engine.(*queue.Queue); ok {
			list = append(list, q)
		}
	}
	return queue.Quiesce(list...)
}

// engineLog is one engine's view of the leader log. It is closed when the queue leaves the group,
// so that nothing is stored or confirmed after the seal.
type engineLog struct {
	*replica.LeaderLog

	// Submit increments submitting before it reads closed, and close sets closed before it reads
	// submitting, so at least one sees the other.
	submitting atomic.Int32
	closed     atomic.Bool
}

// Submit implements block.Log.
func (l *engineLog) Submit(op *block.Op) {
	l.submitting.Add(1)
	defer l.submitting.Add(-1)
	if !l.closed.Load() || freesMemoryOnly(op) {
		l.LeaderLog.Submit(op)
	} else if op.Owner != nil && op.Owner.Claim(op) {
		op.Owner.Done(op, replica.ErrSteppedDown)
	}
}

// freesMemoryOnly reports whether op deletes only data that this node spilled to its own disk.
func freesMemoryOnly(op *block.Op) bool {
	return op.Kind == block.OpDelete && len(op.With) == 0 && !slices.ContainsFunc(op.Remove, func(d block.Desc) bool { return !d.Spill })
}

// close rejects further operations and waits for the Submit calls in flight.
func (l *engineLog) close() {
	for l.closed.Store(true); l.submitting.Load() > 0; {
		runtime.Gosched()
	}
}

// outcome is a block.OpOwner that sends the result of an operation on a channel.
type outcome chan error

// Claim implements block.OpOwner.
func (o outcome) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (o outcome) Done(_ *block.Op, err error) { o <- err }

// submit submits op and returns a channel that receives its result.
func submit(r *replica.LeaderLog, op *block.Op) <-chan error {
	done := make(outcome, 1)
	op.Owner = done
	r.Submit(op)
	return done
}
