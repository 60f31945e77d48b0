package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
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
	// reviewPause is how often a busy transfer reviews its decision, and idlePause how often an
	// idle one does.
	reviewPause = 500 * time.Millisecond
	idlePause   = 3 * time.Second
	// maxDrains bounds the queues without consumers that are drained at a time.
	maxDrains = 32
)

// situation is a decision, with the counts on which it rests.
type situation struct {
	pairState
	moveDecision
	move      bool
	counts    [2]counts
	consumers [2]int64 // those of the applications
	moved     uint64   // from RabbitMQ, so far
	at        time.Time
}

// assess asks the queues and decides whether and how to move messages.
func (p *pair) assess(ctx context.Context) (s situation, err error) {
	s.pairState, s.moved, s.at = p.look(), p.moved[there].Load(), time.Now()
	if !s.complete() {
		return s, nil
	}
	old := p.r.spec.leaving()
	for _, at := range []side{old.other(), old} {
		if s.counts[at], err = p.r.pool.count(ctx, p.connKey(at), s.queues[at]); err != nil {
			return s, fmt.Errorf("at %s: %w", at, err)
		}
		s.consumers[at] = max(0, s.counts[at].consumers-s.own(at))
	}
	s.moveDecision, s.move = s.choose(p.r.spec, s.consumers)
	// A held queue is still counted, which keeps it from expiring while its consumers wait here.
	s.move = s.move && s.releases(s.from)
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
	return min(n, windowsAhead*p.width(s)-s.counts[to].ready)
}

// windowFor returns the prefetch for a transfer. Half of the room lets it go on without a pause.
func (p *pair) windowFor(room int64) int64 { return max(1, min(int64(p.r.spec.Prefetch), room-room/2)) }

// step makes one transfer if there is reason to, and reports whether to look again at once.
func (p *pair) step(ctx context.Context) (again bool, err error) {
	s, err := p.assess(ctx)
	ready, to := s.counts[s.from].ready, s.from.other()
	if err != nil || !s.move || ready == 0 && !s.waits(s.moveDecision) || s.unasked && s.expiring && ready > p.heldAbove {
		return false, err
	}
	if s.from == there {
		if err := p.mayRead(&s.pairState); err != nil {
			return false, err
		}
	}
	switch capacity := p.capacity(s.queues[to], s.counts[to]); {
	case s.unasked && capacity <= 0:
		return false, errFull(to)
	case s.from == here && time.Since(p.pulled) < tick: // RabbitMQ may still have counted the migration's consumer
		return tasks.Sleep(ctx, tick), nil
	case s.anchors(): // RabbitMQ's last consumer may leave at any time
	case capacity <= 0, !s.drain && s.counts[to].ready > windowsAhead/2*p.width(&s):
		return tasks.Sleep(ctx, roomPause), nil
	case s.unasked:
		defer p.r.drains.Add(-1)
		if p.r.drains.Add(1) > maxDrains {
			return false, nil
		}
	}
	return true, p.transfer(ctx, s)
}

// transfer moves messages while its decision holds and the destination has room.
//
// Unlike a link.Pump, it takes only messages that it can place. Giving one back would mark it as
// redelivered and count against its delivery limit. An acknowledgement lets the source send more,
// so a transfer cancels its consumer first unless the destination has room for a whole window.
type transfer struct {
	*forwarder
	origin         *queueInfo
	began, last    situation
	prefetch, free int64
	window         int64    // of the first reading; at most prefetch
	confirmed      []uint64 // tags that are not yet acknowledged
	held           int      // messages that are left to expire at the source
	cancelled      bool     // the source gets no further deliveries
	amqp10         bool     // the protocol of the source
	received       int      // messages, in all readings

	reading       // see reread.go
	sampling bool // the plain messages of this round are a sample
	// coversReturned means that the sample is a full window, because a broken reading has returned one.
	coversReturned bool
	// pin is a consumer that takes nothing. It keeps an auto-delete queue between the readings.
	pin link.Source
	// unplaced are the messages in hand that cannot spare a failed delivery, and due is when
	// they stop waiting for the destination.
	unplaced []link.Message
	due      time.Time
}

func (p *pair) transfer(stop context.Context, s situation) (err error) {
	ctx, cancel := withGrace(stop, &p.moved[s.from])
	defer cancel()
	t := &transfer{origin: s.queues[s.from], began: s, last: s, free: p.room(&s)}
	if t.prefetch = p.windowFor(t.free); s.anchors() {
		t.prefetch = p.windowFor(p.capacity(s.queues[here], s.counts[here])) // it keeps this window for good
	}
	if t.forwarder, err = p.open(ctx, s.from, s.queues); err != nil {
		return err
	}
	t.obsolete = func(ctx context.Context) bool {
		now, err := p.assess(ctx)
		return err == nil && (!now.move || now.from != s.from) || len(t.unplaced) > 0 && time.Now().After(t.due)
	}
	err = t.prepareRereading(ctx)
	for again := err == nil; again; again = err == nil && t.continues(stop, ctx, 1) {
		var more bool
		more, err = t.round(stop, ctx)
		if link.Crashed(err) && s.from == there && native10(p.r.spec.Version) {
			err = t.afterCrash(ctx, err)
		} else if !more && t.pin == nil {
			break
		}
	}
	if t.source != nil {
		err = errors.Join(err, t.giveBack(ctx))
	}
	if t.held > 0 && err == nil {
		// The held messages are requeued with their deadlines. They are gone when the queue is
		// again as short as it is without them.
		var rest counts
		rest, err = p.r.pool.count(ctx, p.connKey(s.from), t.origin)
		p.heldAbove = rest.ready
	}
	p.change(func(s *pairState) { s.expiring = t.held > 0 })
	t.close()
	if t.metered() {
		t.expectBacklog()
	}
	if t.release(ctx); s.from == there {
		p.pulled = time.Now()
	}
	if t.destination.exclusiveConsumer || t.held > 0 {
		tasks.Sleep(stop, tick)
	}
	return err
}

// round reads messages once or twice. more is false if it has found a reason to end the transfer.
func (t *transfer) round(stop, ctx context.Context) (more bool, err error) {
	if t.metered() {
		if err := t.awaitReserve(stop, t.origin); err != nil {
			return false, err
		}
	}
	if t.sorts() {
		return true, t.sortOne(ctx)
	}
	err = t.flow(stop, ctx)
	more = len(t.views) > 0
	if err == nil && more {
		err = t.reread(ctx)
	}
	if err == nil && t.from == there {
		t.crashes, t.avoided = 0, nil
	}
	return more, err
}

func (t *transfer) sorts() bool { return t.from == there && t.sorting != nil && !t.began.fetches() }

// flow starts a source. It forwards messages until there is a reason to stop, and then those that
// are on their way.
func (t *transfer) flow(stop, ctx context.Context) (err error) {
	if t.mayReread(&t.began) && t.expects10() {
		t.awaitSolitude(ctx)
	}
	t.amqp10 = t.from == there && !t.began.fetches() && t.begins10()
	t.sampling = t.seeksSample()
	t.coversReturned = t.sampling && t.look().limitUse.most > 0 && t.alone() && t.mayKeep() && t.origin.weighed > 0
	t.window = t.wantedWindow()
	t.coversReturned = t.coversReturned && t.window == t.stride()
	if t.began.fetches() {
		t.cancelled, t.window = true, t.prefetch
		err = t.attachFetcher(ctx, t.origin, t.prefetch)
	} else {
		err = t.read(ctx, t.amqp10, t.window)
	}
	for err == nil {
		var n int
		if n, err = t.forward(stop, ctx); err != nil {
			break
		}
		if len(t.views) > 0 || t.outdated() || !t.continues(stop, ctx, n) {
			return t.finish(ctx)
		}
		err = t.ackConfirmed()
	}
	return err
}

// outdated reports whether the consumer should give way to one with another window or protocol.
func (t *transfer) outdated() bool {
	if t.began.fetches() || t.fixed() {
		return false
	}
	return t.sampling != t.seeksSample() || misfits(t.window, t.wantedWindow(), t.prefetch) || (t.from == there && t.amqp10 != t.prefers10())
}

func (t *transfer) ackConfirmed() error {
	tags := t.confirmed
	t.confirmed = nil
	return t.ack(tags)
}

// cancel stops the deliveries. It does not wait, because the answer may come behind deliveries. If
// it fails, so does Receive.
func (t *transfer) cancel(ctx context.Context) {
	if source := t.source; !t.cancelled {
		t.cancelled = true
		t.r.workers.Go(func() { _ = source.Cancel(ctx) })
	}
}

// finish forwards the messages that are on their way.
func (t *transfer) finish(ctx context.Context) error {
	for t.cancel(ctx); !t.began.fetches() && ctx.Err() == nil; {
		if _, err := t.forward(ctx, ctx); err == io.EOF {
			break
		} else if err != nil {
			return err
		}
	}
	return cmp.Or(t.ackConfirmed(), ctx.Err())
}

// forwardWindow moves what a new source delivers at once, and cancels it.
func (t *transfer) forwardWindow(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, restPause) // another consumer may have taken the messages
	defer cancel()
	if _, err := t.forward(wait, ctx); err != nil {
		return err
	}
	return t.finish(ctx)
}

// forward waits for one batch until wait ends, and sends it.
func (t *transfer) forward(wait, ctx context.Context) (received int, err error) {
	if t.began.anchors() && wait.Err() != nil { // it goes on until the queue is empty
		wait = ctx
	}
	batch, err := t.receive(wait)
	if err != nil || len(batch) == 0 {
		return 0, err
	}
	received = len(batch)
	t.received += received
	if t.leavesToExpire() {
		batch = slices.DeleteFunc(batch, func(m link.Message) bool { return expires(m) && t.origin.spares(m.Failures) })
		t.held += received - len(batch)
	}
	return received, t.place(ctx, t.sift(ctx, batch))
}

// leavesToExpire reports whether messages with an expiration wait for it, as in a retry queue.
func (t *transfer) leavesToExpire() bool {
	deadLetters := t.origin.deadLetters || t.destination.deadLetters
	return t.began.unasked && deadLetters && !t.began.worked() && !t.r.spec.RestartDelays && !t.origin.AutoDelete
}

// place sends messages to the destination, and notes the confirmed ones.
func (t *transfer) place(ctx context.Context, batch []link.Message) error {
	for _, m := range batch {
		if t.largest = max(t.largest, int64(len(m.Body)), 1); !t.origin.spares(m.Failures) {
			t.hold(m)
		}
	}
	for len(batch) > 0 {
		n, err := t.admit(ctx, len(batch))
		if err != nil {
			return err
		}
		tags, err := t.send(ctx, batch[:n])
		batch, t.confirmed, t.free = batch[n:], append(t.confirmed, tags...), t.free-int64(len(tags))
		if err != nil {
			return err
		}
	}
	t.unplaced = nil
	return nil
}

// admit waits until the destination takes some of n messages, and returns how many. They may be
// larger than expected, and publishers may have used the room.
func (t *transfer) admit(ctx context.Context, n int) (int, error) {
	if s := t.look(); !s.releases(t.from) { // the hold has begun since the last review
		return 0, errors.New(s.withheld)
	}
	to := t.from.other()
	for q := t.look().queues[to]; q != nil && q.limited(); q = t.look().queues[to] {
		now, err := t.r.pool.count(ctx, t.connKey(to), q)
		if fit := t.capacity(q, now); err == nil && fit > 0 {
			return int(min(fit, int64(n))), nil
		}
		err = cmp.Or(err, errFull(to))
		if t.report(err); !tasks.Sleep(ctx, tick) || t.obsolete(ctx) {
			return 0, err
		}
	}
	return n, nil
}

// continues reports, after a batch, whether the source may send another window.
func (t *transfer) continues(stop, ctx context.Context, received int) bool {
	if stop.Err() != nil {
		return t.wouldDelete(ctx)
	} else if t.began.anchors() {
		return t.staysAnchored(stop, ctx)
	}
	s := &t.last
	if t.destination.limited() || s.unasked || min(t.free, t.stride()) < t.prefetch || time.Since(s.at) > reviewPause {
		if err := t.review(ctx); err != nil {
			return false // the next step meets the error again, and reports it
		}
	}
	switch {
	case !s.move, s.fetches() != t.began.fetches():
		return false
	case t.held > 0, s.unasked && s.counts[t.from].ready == 0, received == 0 && !s.waits(s.moveDecision):
		return false
	case t.destination.exclusiveConsumer: // once it has moved, it is refused while this one is attached
		return false
	}
	return s.moveDecision == t.began.moveDecision && t.free >= t.prefetch && t.windowFor(t.free) <= windowsAhead*t.prefetch
}

// review brings t.last up to date. After an error it is unchanged.
func (t *transfer) review(ctx context.Context) error {
	s, err := t.assess(ctx)
	if err == nil {
		if t.last = s; s.move {
			t.free = t.room(&s)
		}
		t.noteDanger(s.move && s.from == there && s.consumers[there] == 0)
	}
	return err
}

func expires(m link.Message) bool {
	_, ok := expiration(&m)
	return ok
}

// expiration returns the TTL of a message in ms, if it has one.
func expiration(m *link.Message) (ms int64, ok bool) {
	var view wire.PropertyView
	if wire.ScanProperties(m.Properties, &view) != nil || !view.Has(wire.FlagExpiration) {
		return 0, false
	}
	ms, _ = strconv.ParseInt(string(view.Expiration), 10, 64) // a broker has accepted it
	return ms, true
}

// withGrace returns a context that ends a while after stop, so that messages in flight are
// confirmed and acknowledged instead of repeated. That while is renewed as long as progress
// grows. The context ends at once if another node may have the job.
func withGrace(stop context.Context, progress *atomic.Uint64) (context.Context, context.CancelFunc) {
	const maxRenewals = 60
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	unwatch := context.AfterFunc(stop, func() {
		defer cancel()
		for i := 0; i <= maxRenewals && !errors.Is(context.Cause(stop), link.ErrFenced); i++ {
			if before := progress.Load(); !tasks.Sleep(ctx, grace) || progress.Load() == before {
				return
			}
		}
	})
	return ctx, func() { unwatch(); cancel() }
}
