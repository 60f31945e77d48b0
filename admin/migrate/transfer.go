package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// windowsAhead bounds the ready messages that wait for a destination's consumers, in prefetch
	// windows. The rest stays available to consumers that have not moved.
	windowsAhead = 4
	// roomPause is the pause while these consumers catch up.
	roomPause = 50 * time.Millisecond
	// reviewPause is how often a busy transfer reviews its course, and idlePause how often an idle
	// one does.
	reviewPause = 500 * time.Millisecond
	idlePause   = 3 * time.Second
	// maxDrains bounds the queues without consumers that are drained at a time.
	maxDrains = 32
)

// situation is a decision, with the counts on which it rests.
type situation struct {
	pairState
	course
	move   bool
	counts [2]counts
	at     time.Time
}

// assess asks the queues and chooses a course.
func (p *pair) assess(ctx context.Context) (s situation, err error) {
	s.pairState, s.at = p.look(), time.Now()
	if !s.complete() {
		return s, nil
	}
	var consumers [2]int64
	old := p.r.spec.leaving()
	for _, at := range []side{old.other(), old} {
		if at == old && s.attached[old] && consumers[old.other()] > 0 && s.waits(course{from: old}) {
			break // its counts change nothing, so the common case costs RabbitMQ no request
		}
		if s.counts[at], err = p.r.pool.count(ctx, p.lane(at), s.queues[at]); err != nil {
			return s, fmt.Errorf("at %s: %w", at, err)
		}
		if consumers[at] = s.counts[at].consumers; s.attached[at] {
			consumers[at] = max(0, consumers[at]-1)
		}
	}
	s.course, s.move = s.choose(p.r.spec, consumers)
	return s, nil
}

// capacity returns how many messages q takes before a length limit drops or refuses any. A message
// of unknown size counts as the largest so far.
func (p *pair) capacity(q *queueInfo, now counts) int64 {
	n := int64(math.MaxInt64)
	if q.maxLength >= 0 {
		n = max(q.maxLength, 1) - now.ready
	}
	switch {
	case q.maxBytes < 0:
		return n
	case p.largest == 0:
		return min(n, 1)
	case now.ready == 0:
		return min(n, max(q.maxBytes/p.largest, 1))
	}
	used := q.bytes + max(now.ready-q.weighed, 0)*p.largest
	if now.consumers > 0 { // the messages may no longer be those that were weighed
		used = now.ready * max(p.largest, q.bytes/max(q.weighed, 1))
	}
	return min(n, (q.maxBytes-used)/p.largest)
}

func errFull(at side) error {
	return fmt.Errorf("the queue at %s has reached its length limit: consume from it, or raise the limit", at)
}

// room returns how many more messages should be moved now.
func (p *pair) room(s *situation) int64 {
	to := s.from.other()
	n := p.capacity(s.queues[to], s.counts[to])
	if s.drain {
		return n
	}
	return min(n, int64(windowsAhead*p.r.spec.Prefetch)-s.counts[to].ready)
}

// window returns the prefetch for a transfer. Half of the room lets it go on without a pause.
func (p *pair) window(room int64) int64 { return min(int64(p.r.spec.Prefetch), room-room/2) }

// step makes one transfer if there is reason to, and reports whether to look again at once.
func (p *pair) step(ctx context.Context) (again bool, err error) {
	s, err := p.assess(ctx)
	ready, to := s.counts[s.from].ready, s.from.other()
	if err != nil || !s.move || ready == 0 && !s.waits(s.course) || s.unasked && s.expiring && ready > p.heldAbove {
		return false, err
	}
	switch capacity := p.capacity(s.queues[to], s.counts[to]); {
	case s.unasked && (capacity <= 0 || s.queues[s.from].AutoDelete && s.queues[to].maxLength >= 0 && capacity < ready):
		return false, errFull(to)
	case capacity <= 0, !s.drain && s.counts[to].ready > int64(windowsAhead/2*p.r.spec.Prefetch):
		return tasks.Sleep(ctx, roomPause), nil
	case s.unasked:
		defer p.r.drains.Add(-1)
		if p.r.drains.Add(1) > maxDrains {
			return false, nil
		}
	}
	return true, p.transfer(ctx, s)
}

// transfer moves messages while its course holds and the destination has room.
//
// Unlike a link.Pump, it takes only messages that it can place. Giving one back would mark it as
// redelivered and count against its delivery limit. An acknowledgement lets the source send more,
// so a transfer cancels its consumer first unless the destination has room for a whole window.
type transfer struct {
	*conduit
	began, last    situation
	prefetch, free int64
	confirmed      []uint64 // tags that are not yet acknowledged
	held           int      // messages that are left to expire at the source
}

func (p *pair) transfer(stop context.Context, s situation) (err error) {
	ctx, cancel := withGrace(stop)
	defer cancel()
	t := &transfer{began: s, last: s, free: p.room(&s)}
	t.prefetch = p.window(t.free)
	if t.conduit, err = p.open(ctx, s.from, s.queues, t.prefetch, nil); err != nil {
		return err
	}
	t.obsolete = func(ctx context.Context) bool {
		now, err := p.assess(ctx)
		return err == nil && (!now.move || now.from != s.from)
	}
	err = errors.Join(t.flow(stop, ctx), t.ack(t.confirmed))
	if t.held > 0 && err == nil {
		// The held messages are requeued with their deadlines. They are gone when the queue is
		// again as short as it is without them.
		var rest counts
		rest, err = p.r.pool.count(ctx, p.lane(s.from), s.queues[s.from])
		p.heldAbove = rest.ready
	}
	p.change(func(s *pairState) { s.expiring = t.held > 0 })
	if t.close(); t.destination.exclusiveConsumer || t.held > 0 {
		tasks.Sleep(stop, tick)
	}
	return err
}

// flow forwards messages until there is a reason to stop, and then those that are on their way.
func (t *transfer) flow(stop, ctx context.Context) error {
	for {
		n, err := t.forward(stop, ctx)
		if err != nil {
			return err
		}
		if stop.Err() != nil && !t.wouldDelete(ctx) || !t.continues(ctx, n) {
			break
		}
		if err, t.confirmed = t.ack(t.confirmed), nil; err != nil {
			return err
		}
	}
	// The answer to Cancel may wait behind deliveries. If Cancel fails, so does Receive.
	t.r.workers.Go(func() { _ = t.source.Cancel(ctx) })
	for ctx.Err() == nil {
		if _, err := t.forward(ctx, ctx); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// wouldDelete reports whether a cancellation would delete an auto-delete queue that has messages.
func (t *transfer) wouldDelete(ctx context.Context) bool {
	q := t.began.queues[t.from]
	if !q.AutoDelete || ctx.Err() != nil {
		return false
	}
	now, err := t.r.pool.count(ctx, t.lane(t.from), q)
	return err == nil && now.ready > 0 && now.consumers == 1
}

// forward waits for one batch until wait ends, and sends it.
func (t *transfer) forward(wait, ctx context.Context) (received int, err error) {
	batch, err := t.receive(wait)
	if err != nil {
		return 0, err
	}
	received = len(batch)
	if q := t.began.queues[t.from]; t.began.unasked && !t.r.spec.RestartDelays && (q.deadLetters || t.destination.deadLetters) && !q.AutoDelete {
		batch = slices.DeleteFunc(batch, expires)
		t.held += received - len(batch)
	}
	for i := range batch {
		t.largest = max(t.largest, int64(len(batch[i].Body)), 1)
	}
	for len(batch) > 0 {
		n, err := t.admit(ctx, len(batch))
		if err != nil {
			return received, err
		}
		tags, err := t.send(ctx, batch[:n])
		batch, t.confirmed, t.free = batch[n:], append(t.confirmed, tags...), t.free-int64(len(tags))
		if err != nil {
			return received, err
		}
	}
	return received, nil
}

// admit waits until the destination takes some of n messages, and returns how many. They may be
// larger than expected, and publishers may have used the room.
func (t *transfer) admit(ctx context.Context, n int) (int, error) {
	to := t.from.other()
	for q := t.look().queues[to]; q != nil && q.limited(); q = t.look().queues[to] {
		now, err := t.r.pool.count(ctx, t.lane(to), q)
		if fit := t.capacity(q, now); err != nil || fit > 0 {
			return int(min(fit, int64(n))), err
		}
		if t.report(errFull(to)); !tasks.Sleep(ctx, tick) || t.obsolete(ctx) {
			return 0, errFull(to)
		}
	}
	return n, nil
}

// continues reports, after a batch, whether the source may send another window.
func (t *transfer) continues(ctx context.Context, received int) bool {
	s, autoDelete := &t.last, t.began.queues[t.from].AutoDelete
	if t.destination.limited() || s.unasked || t.free < t.prefetch || time.Since(s.at) > reviewPause {
		var err error
		if *s, err = t.assess(ctx); err != nil || !s.move || s.from != t.from {
			return false // the next step meets the error again, and reports it
		}
		t.free = t.room(s)
	}
	switch {
	case t.held > 0, s.unasked && s.counts[t.from].ready == 0, received == 0 && !s.waits(s.course):
		return false
	case autoDelete: // the queue would go with this consumer
		return true
	case t.destination.exclusiveConsumer: // once it has moved, it is refused while this one is attached
		return false
	}
	return s.course == t.began.course && t.free >= t.prefetch && t.window(t.free) <= windowsAhead*t.prefetch
}

func expires(m link.Message) bool {
	var view wire.PropertyView
	return wire.ScanProperties(m.Properties, &view) == nil && view.Has(wire.FlagExpiration)
}

// withGrace returns a context that ends a while after stop, so that messages in flight are
// confirmed and acknowledged instead of repeated. It ends at once if another node may have the job.
func withGrace(stop context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	unwatch := context.AfterFunc(stop, func() {
		if !errors.Is(context.Cause(stop), link.ErrFenced) {
			tasks.Sleep(ctx, grace)
		}
		cancel()
	})
	return ctx, func() { unwatch(); cancel() }
}
