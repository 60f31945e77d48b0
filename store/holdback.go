package store

import (
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
)

const (
	// holdTick and maxHoldTick bound the time between two polls, in which the committer looks at the ops
	// that it holds back. Their arrival seldom wakes it, so a message that is acknowledged in time costs
	// the store next to nothing.
	holdTick, maxHoldTick = 4 * time.Millisecond, 25 * time.Millisecond
	// commitTimeAge is how long after the last commit ops may be held back. The next one is written at
	// once, which keeps CommitTime current.
	commitTimeAge = 250 * time.Millisecond
)

var _ block.PatientLog = (*Store)(nil)

// CommitTime implements block.PatientLog.
func (s *Store) CommitTime() time.Duration { return time.Duration(s.commitTime.Load()) }

// timeCommit adds a commit that somebody waited for to the moving average. One stall of the disk
// raises that by less than half.
func (s *Store) timeCommit(began time.Time) {
	now := time.Now()
	took, mean := int64(now.Sub(began)), s.commitTime.Load()
	if mean > 0 {
		took = mean + (min(took, 4*mean)-mean)/8
	}
	s.commitTime.Store(took)
	s.holdUntil.Store(clock.Steady(now.Add(commitTimeAge)))
}

// pollFor returns the time of the poll for an op that is due then.
func pollFor(due int64) int64 {
	now := clock.Steady(time.Now())
	return min(max(due, now+int64(holdTick)), now+int64(maxHoldTick))
}

// servesDue reports whether a poll comes in time for an op with this block.Op.Due.
func servesDue(poll, due int64) bool { return due != 0 && poll-int64(holdTick) <= due }

// holdback keeps ops with block.Op.Due from the commits until they are due or withdrawn. Only ops
// that concern one other queue may overtake them. It belongs to the committer.
type holdback struct {
	// queues holds each queue's ops in order. The first has Due; the others have it or are lazy.
	queues map[uint64]opList
	pass   func(*block.Op) // receives the ops to be written
}

// add takes the next submitted op.
func (h *holdback) add(op *block.Op) {
	list, behind := h.queues[op.Queue]
	switch {
	case !confined(op):
		h.release(always)
	case op.Due != 0, op.Lazy && behind:
		if h.queues == nil {
			h.queues = make(map[uint64]opList)
		}
		list.append(op)
		h.queues[op.Queue] = list
		return
	case behind:
		h.releaseQueue(op.Queue, always)
	}
	h.pass(op)
}

// confined reports whether op neither changes nor waits for another queue than its own.
func confined(op *block.Op) bool {
	return len(op.With) == 0 && op.Kind != block.OpBarrier && op.Kind != block.OpSync && op.Kind < opInternal
}

// always is a time at which every op is due.
const always = 1<<63 - 1

// release passes on the ops that are due at now, and drops the withdrawn ones among them.
func (h *holdback) release(now int64) {
	for queue := range h.queues {
		h.releaseQueue(queue, now)
	}
}

// nextDue returns when release has something to do.
func (h *holdback) nextDue() int64 {
	due := int64(always)
	for _, list := range h.queues {
		due = min(due, list.first.Due)
	}
	return due
}

func (h *holdback) releaseQueue(queue uint64, now int64) {
	list := h.queues[queue]
	for op := list.first; op != nil; op = list.first {
		switch {
		case op.Due != 0 && op.Owner.(block.Withdrawer).Withdrawn():
			list.pop()
		case op.Due == 0 || op.Due <= now:
			h.pass(list.pop())
		default:
			h.queues[queue] = list
			return
		}
	}
	delete(h.queues, queue)
}
