package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// BusyError lists the queues that a draft would delete although they are in use.
type BusyError struct{ Queues []BusyQueue }

// BusyQueue is a queue, or the store of a delaying exchange, with what it has.
type BusyQueue struct {
	*meta.Queue
	Messages, Consumers int
	Unknown             bool // its leader does not answer
}

func (q BusyQueue) String() string {
	r := resource{kindQueue, q.Name, q.VHost}
	if exchange, ok := q.StoreOf(); ok {
		r = resource{kindExchange, exchange, q.VHost}
	}
	if q.Unknown {
		return fmt.Sprintf("%s does not answer, and may have messages", r)
	}
	return fmt.Sprintf("%s has %d messages and %d consumers", r, q.Messages, q.Consumers)
}

// maxBusyShown bounds the queues that the text of a BusyError names.
const maxBusyShown = 20

func (e *BusyError) Error() string {
	var parts []string
	for _, q := range e.Queues[:min(len(e.Queues), maxBusyShown)] {
		parts = append(parts, q.String())
	}
	if more := len(e.Queues) - maxBusyShown; more > 0 {
		parts = append(parts, fmt.Sprintf("%d more are in use", more))
	}
	return strings.Join(parts, "; ")
}

// InDoubt reports whether one of the queues does not answer.
func (e *BusyError) InDoubt() bool {
	return slices.ContainsFunc(e.Queues, func(q BusyQueue) bool { return q.Unknown })
}

// Unwrap returns queue.ErrInUse.
func (e *BusyError) Unwrap() error { return queue.ErrInUse }

// CheckIdle returns a *BusyError if the draft would delete messages or consumers now.
func (d *Draft) CheckIdle() error {
	named, cascaded := d.deletedQueues(d.commands)
	return d.checkIdle(append(named, cascaded...))
}

func (d *Draft) checkIdle(queues []*meta.Queue) error {
	var mu sync.Mutex
	var busy []BusyQueue
	_ = forEach(queues, func(q *meta.Queue) error {
		s, err := d.broker.engines.handle(q).Status()
		if errors.Is(err, queue.ErrGone) || (err == nil && s.Held() == 0 && s.Consumers == 0) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		busy = append(busy, BusyQueue{Queue: q, Messages: s.Held(), Consumers: s.Consumers, Unknown: err != nil})
		return nil
	})
	if len(busy) == 0 {
		return nil
	}
	slices.SortFunc(busy, func(a, b BusyQueue) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name)) })
	return &BusyError{busy}
}

// deletedQueues returns the queues that commands name for deletion, and the others with messages for
// consumers that go with them. It returns them as they are now, and leaves out those that are gone.
func (d *Draft) deletedQueues(part []drafted) (named, cascaded []*meta.Queue) {
	s := d.broker.State()
	for _, c := range part {
		deletion, _ := c.command.(meta.DeleteQueue)
		for _, change := range c.changes {
			was, ok := change.Before.(*meta.Queue)
			if !ok || !change.Deleted() {
				continue
			}
			switch q := s.QueueByID(was.ID); {
			case q == nil:
			case q.ID == deletion.ID:
				named = append(named, q)
			case holdsForConsumers(q):
				cascaded = append(cascaded, q)
			}
		}
	}
	return named, cascaded
}

// of returns the counts of the queues that changes delete.
func (d deletedCounts) of(changes []meta.Change) deletedCounts {
	var some deletedCounts
	for _, c := range changes {
		if q, ok := c.Before.(*meta.Queue); ok && c.Deleted() && d[q.ID] != nil {
			if some == nil {
				some = deletedCounts{}
			}
			some[q.ID] = d[q.ID]
		}
	}
	return some
}

// deletions are the queues that one step of a draft deletes. As for deleter.delete, they are paused from
// their count until the commit.
type deletions struct {
	broker       *Broker
	onlyIdle     bool
	mayBeRefused bool // the commit has further conditions
	unlock       []func()

	mu         sync.Mutex // guards the rest while they are being paused
	held       deletedCounts
	paused     []queue.Handle
	leaderless []*meta.Queue
	ended      bool
}

// prepareDeletions pauses and counts the queues that part deletes. The caller calls end, also after an
// error.
func (d *Draft) prepareDeletions(ctx context.Context, part []drafted, o CommitOptions) (*deletions, error) {
	b, onlyIdle := d.broker, o.OnlyIdle
	p := &deletions{broker: b, onlyIdle: onlyIdle, mayBeRefused: o.Strict || len(part) > 1, held: deletedCounts{}}
	named, cascaded := d.deletedQueues(part)
	if onlyIdle {
		named, cascaded = append(named, cascaded...), nil
	}
	maps.Copy(p.held, b.records.count(cascaded...))
	slices.SortFunc(named, func(x, y *meta.Queue) int { return cmp.Compare(x.ID, y.ID) }) // the order of the locks
	for _, q := range named {
		p.unlock = append(p.unlock, b.engines.lockDelete(q.ID))
	}
	if err := forEach(named, func(q *meta.Queue) error { return p.pauseInTime(ctx, q) }); err != nil {
		return p, err
	}
	if onlyIdle {
		return p, d.checkIdle(named)
	}
	return p, b.cluster.NotifyStandby(ctx, meta.QueueLost, p.leaderless...)
}

// pauseTime bounds the wait for one pause, which may itself wait five seconds for dead letters.
const pauseTime = 8 * time.Second

// pauseInTime gives up on a queue that another deletion has paused. That may be waiting for one of ours.
func (p *deletions) pauseInTime(ctx context.Context, q *meta.Queue) error {
	done := make(chan error, 1)
	go func() { done <- p.pause(ctx, q) }()                 // it ends with the other deletion, or with the engine
	timer := time.NewTimer(pauseTime + rand.N(time.Second)) // so that only one of the two gives up
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return fmt.Errorf("%w: somebody else is deleting queue '%s'", ErrOutdated, q.Name)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *deletions) pause(ctx context.Context, q *meta.Queue) error {
	h := p.broker.engines.handle(q)
	// On a tight disk, the pause purges the queue to make room for its dead letters.
	if p.mayBeRefused && len(p.broker.cluster.TightDisks()) > 0 {
		if s, err := h.Status(); err == nil && s.DeadLetters > 0 && s.Ready > 0 {
			return errPrecondition("%s has dead letters that wait for disk space; delete it by itself", resource{kindQueue, q.Name, q.VHost})
		}
	}
	_, held, err := p.broker.records.prepareDelete(ctx, q, h, false, false)
	// A replicated queue may never get a leader again, and must still be deletable.
	leaderless := errors.Is(err, queue.ErrUnavailable) && q.Group != 0 && !p.onlyIdle
	switch {
	case errors.Is(err, queue.ErrGone):
		return fmt.Errorf("%w: queue '%s' is gone", ErrOutdated, q.Name)
	case err != nil && !leaderless:
		return p.broker.finder.queueError(err, resource{kindQueue, q.Name, q.VHost})
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		if !leaderless {
			h.Resume()
		}
		return nil
	}
	p.held[q.ID] = held
	if leaderless {
		p.leaderless = append(p.leaderless, q)
	} else {
		p.paused = append(p.paused, h)
	}
	return nil
}

// end lets the queues go on unless the commit has succeeded. If a late commit could still delete queues
// that were found idle, they stay paused until the node knows the outcome.
func (p *deletions) end(outcome error) {
	p.mu.Lock()
	p.ended = true
	p.mu.Unlock()
	for _, unlock := range p.unlock {
		unlock()
	}
	if outcome == nil || len(p.paused) == 0 {
		return
	}
	resume := func() {
		for _, h := range p.paused {
			h.Resume()
		}
	}
	b := p.broker
	whenKnown := func() {
		ctx := b.tasks.Staying()
		for backoff := new(tasks.Backoff); b.deleter.majority(ctx) != nil && backoff.Wait(ctx); {
		}
		resume()
	}
	if !p.onlyIdle || !errors.Is(outcome, ErrInDoubt) || !b.tasks.Spawn(whenKnown) {
		resume()
	}
}
