package queue

import (
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// A replicated queue delivers only what is committed. So its messages wait to share a commit only if no
// client awaits their confirm, and a backlog keeps the consumers busy meanwhile. Their ops are lazy. The
// publisher's node keeps its copies until the commit, as always.

const (
	// lazyWait and maxLazyBytes bound the wait, and what waits in one queue.
	lazyWait     = 25 * time.Millisecond
	maxLazyBytes = block.TargetLen
	// minLazyBacklog is how many committed messages must be ahead.
	minLazyBacklog = 64
)

// lazyPuts tracks the lazy writes of a replicated queue. The runner owns it.
type lazyPuts struct {
	bytes int32 // since the last call of hurry
	timer *time.Timer
}

// mayBeLazy reports whether the write of p may be lazy.
func (lw *logWriter) mayBeLazy(p *Publication) bool {
	q := lw.q
	if !p.Unawaited || !q.opts.Replicated || q.opts.Features.Lingers == nil || p.fresh != nil {
		return false
	}
	return lw.backlogSuffices() && q.opts.Features.Lingers()
}

// backlogSuffices reports whether no consumer needs new messages soon. With groups, or with a higher
// priority, a new message may be the next. A length limit drops the oldest only after the commit.
func (lw *logWriter) backlogSuffices() bool {
	q := lw.q
	if q.groups != nil || q.opts.Delays || q.set.limited() {
		return false
	}
	for _, l := range q.backlog.subqueues {
		if l.committed < l.next && l.ready-int(l.next-l.committed) < minLazyBacklog {
			return false
		}
	}
	return true
}

// noteLazy counts a lazy write.
func (lw *logWriter) noteLazy(bytes int) {
	if lw.lazy.timer == nil {
		lw.lazy.timer = lw.q.after(lazyWait, lw.hurry)
	}
	lw.lazy.bytes = int32(min(int(lw.lazy.bytes)+bytes, maxLazyBytes))
}

// reviewLazy ends a round.
func (lw *logWriter) reviewLazy() {
	if lw.lazy.timer != nil && (lw.lazy.bytes == maxLazyBytes || !lw.backlogSuffices()) {
		lw.hurry()
	}
}

// hurry ends the wait of the lazy writes.
func (lw *logWriter) hurry() {
	if lw.lazy.timer == nil {
		return
	}
	lw.lazy.timer.Stop()
	lw.lazy = lazyPuts{}
	lw.q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: lw.q.opts.LogID})
}
