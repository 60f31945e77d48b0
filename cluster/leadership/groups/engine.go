package groups

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/replica"
)

// engine is that of a queue which this node leads, with its way to the log.
type engine struct {
	*queue.Queue
	log engineLog
}

// resumeTime is how long engines stay paused after a transfer of the lead has returned. If it has
// succeeded, they are deposed by then.
const resumeTime = 200 * time.Millisecond

// quiesce calls queue.Quiesce.
func quiesce(engines map[uint64]*engine) (resume func()) {
	list := make([]*queue.Queue, 0, len(engines))
	for _, e := range engines {
		list = append(list, e.Queue)
	}
	return queue.Quiesce(list...)
}

// engineLog is the reign as one engine has it. It is closed when the queue leaves the group, so that nothing is stored, and confirmed, behind the seal.
type engineLog struct {
	*replica.LeaderLog

	// Who submits counts itself before it looks at closed, and who closes looks at the count afterwards: one of them sees the other.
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

// freesMemoryOnly says whether op deletes nothing but what this node has written for itself.
func freesMemoryOnly(op *block.Op) bool {
	return op.Kind == block.OpDelete && len(op.With) == 0 && !slices.ContainsFunc(op.Remove, func(d block.Desc) bool { return !d.Spill })
}

// close returns when the reign has all that it will ever get of the engine.
func (l *engineLog) close() {
	for l.closed.Store(true); l.submitting.Load() > 0; {
		runtime.Gosched()
	}
}

// outcome is the owner of an operation that somebody may wait for.
type outcome chan error

// Claim implements block.OpOwner.
func (o outcome) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (o outcome) Done(_ *block.Op, err error) { o <- err }

// submit hands op to the log, and returns where its outcome will be.
func submit(r *replica.LeaderLog, op *block.Op) <-chan error {
	done := make(outcome, 1)
	op.Owner = done
	r.Submit(op)
	return done
}
