package queue

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Demand tells a link to another broker when to pull messages for a queue. Demand begins when the
// queue is empty and a consumer has room, and ends when no consumer has room. Consumers of negative
// priority do not count: links consume that way, and must not pass messages back and forth.
type Demand struct {
	q       *Queue
	next    *Demand // of the same queue; the runner owns it
	wanted  atomic.Bool
	gone    atomic.Bool
	changed chan struct{} // signalled after each store to wanted or gone
}

// WatchDemand starts to follow the demand of q's consumers. The caller must Close the result.
func (q *Queue) WatchDemand() *Demand {
	d := &Demand{q: q, changed: make(chan struct{}, 1)}
	q.call(func() {
		d.next, q.consumers.demand = q.consumers.demand, d
		q.consumers.reportDemand()
	})
	return d
}

// Await waits until there is demand or, if wanted is false, until there is none. It returns ErrGone
// once the engine has ended, as on a change of leader. One goroutine at a time may call it.
func (d *Demand) Await(ctx context.Context, wanted bool) error {
	for !d.gone.Load() {
		if d.wanted.Load() == wanted {
			return nil
		}
		if !tasks.Await(d.changed, ctx.Done()) {
			return context.Cause(ctx)
		}
	}
	return ErrGone
}

// Close stops following the queue.
func (d *Demand) Close() {
	d.q.call(func() {
		for at := &d.q.consumers.demand; *at != nil; at = &(*at).next {
			if *at == d {
				*at = d.next
				return
			}
		}
	})
}

// reportDemand updates the watchers at the end of a round.
func (cs *consumers) reportDemand() {
	room := slices.ContainsFunc(cs.ready.levels, func(l *level) bool { return l.n > 0 && l.priority >= 0 })
	room = room && !cs.q.throttle.holdsBack()
	for d := cs.demand; d != nil; d = d.next {
		// Messages that only wait for their commit do not end the demand.
		was := d.wanted.Load()
		wanted := room && cs.q.may(expectConsumers) && (was || cs.q.backlog.readyN == 0)
		if wanted == was && !cs.q.life.ended() {
			continue
		}
		d.wanted.Store(wanted)
		d.gone.Store(cs.q.life.ended())
		tasks.Signal(d.changed)
	}
}
