package queue

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
)

// The write of messages whose confirm nobody awaits lingers for one to two lingerSteps. Those that are
// acknowledged meanwhile are never written, and the others share a block and a sync. Any write of the
// queue that a client waits for ends the wait.
//
// Their publishers get their budgets back at once, or the wait would limit their rate. A bound for the
// whole node takes the place of those budgets. Beyond it, messages are written without a wait.

const (
	// lingerStep is the distance of the times at which writes are due. All queues share these times, and
	// thus one commit.
	lingerStep = 100 * time.Millisecond
	// maxLingering bounds the bytes of that commit, behind which a confirm may have to wait.
	maxLingering = 2 << 20
)

// lingeringBytes counts the messages of a node that are answered and not yet stored.
type lingeringBytes struct{ n atomic.Int64 }

// take reports whether there is room for more bytes, and counts them if so.
func (l *lingeringBytes) take(bytes int) bool {
	if l.n.Add(int64(bytes)) > maxLingering {
		l.Done(bytes)
		return false
	}
	return true
}

// Done implements Flow.
func (l *lingeringBytes) Done(bytes int) { l.n.Add(-int64(bytes)) }

// Behind implements Flow.
func (*lingeringBytes) Behind(bool) {}

// mayLinger reports whether nothing depends on the write of p to blk.
func (lw *logWriter) mayLinger(blk *memBlock, p *Publication) bool {
	q := lw.q
	if !p.Unawaited || q.opts.Features.Lingers == nil || q.opts.Replicated || q.opts.Delays {
		return false
	}
	if _, patient := q.opts.Log.(block.PatientLog); !patient {
		return false
	}
	// A large body shares no block, and a duplicate waits for the write of its original's key.
	if blk.tail != nil || p.fresh != nil || len(blk.subqueue.withheld) > 0 {
		return false
	}
	return !q.pager.mem.tight(0) && q.opts.Features.Lingers()
}

// linger makes the new segment s wait.
func (lw *logWriter) linger(s *segment) {
	const step = int64(lingerStep)
	now := clock.Steady(time.Now())
	past := (now%step + step) % step // now is negative on fake time
	lw.lingersUntil = now - past + 2*step
	s.lingers, s.op.Due = true, lw.lingersUntil
}
