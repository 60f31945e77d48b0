package handle

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Options are shared by all handles of a node.
type Options struct {
	// Node identifies this node in the logs of queues. Run is its incarnation, which grows with
	// each restart and is never 0.
	Node, Run uint64
	// PublishTimeout is how long a publication waits for a leader before it is refused. The default
	// is 30 seconds.
	PublishTimeout time.Duration
	// CallTimeout is how long a blocking call waits for a leader. The default is 10 seconds.
	CallTimeout time.Duration
	// Waits, once cancelled, stops blocking calls from waiting for a leader. It may be nil.
	Waits context.Context
	// ForwardDeadLetters publishes dead letters to a queue, retrying until they are safe there. It
	// receives those that a local queue sent just as the target moved to another node. It is called
	// from any goroutine and must not block.
	ForwardDeadLetters func(to queue.Handle, p *queue.Publication)
	// Recounts reports whether all leaders know queue.QueryRecount. It must not block. The
	// default says no.
	Recounts func() bool
	// Patience returns a time that replaces a shorter PublishTimeout, while an absent node may return.
	// It must not block, and may be nil.
	Patience func(replicated bool) time.Duration
	// Budget bounds the publications that wait after Queue.AwaitLeader. It may be nil.
	Budget *budget.Budget
	// OnRefused is told of messages that are given up for lack of a leader. It must not block, and may
	// be nil.
	OnRefused func(queue uint64, messages int)
	Logger    *slog.Logger

	made atomic.Uint32 // number of handles created
	held heldBytes
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

const (
	defaultPublishTimeout = 30 * time.Second
	defaultCallTimeout    = 10 * time.Second
	defaultMemory         = 1 << 30
)

// SetDefaults replaces zero values with their defaults.
func (o *Options) SetDefaults() {
	o.PublishTimeout = cmp.Or(o.PublishTimeout, defaultPublishTimeout)
	o.CallTimeout = cmp.Or(o.CallTimeout, defaultCallTimeout)
	o.Waits = cmp.Or(o.Waits, context.Background())
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Budget = cmp.Or(o.Budget, budget.New(defaultMemory, budget.Patience))
	if o.Patience == nil {
		o.Patience = func(bool) time.Duration { return 0 }
	}
	if o.Recounts == nil {
		o.Recounts = func() bool { return false }
	}
}

// Leader is a queue's engine, or a proxy for an engine on another node. It is valid for one epoch
// (one period of leadership) and one link (one connection between the nodes). When either ends, its
// unsettled deliveries must be claimed anew and Lead must be called with a new Leader, even for the
// same node.
type Leader interface {
	queue.Handle
	// Claim marks earlier deliveries that belong to no consumer as unsettled again. void are those
	// that can no longer be settled, and taken is the part of void that other consumers hold.
	Claim(held []queue.Range) (void, taken []queue.Range, err error)
}

// Greeter is a Leader that must confirm that it leads the queue before it is used. The handle
// delays this round trip until a client uses the queue.
type Greeter interface {
	Leader
	// Greet waits until the node leads the queue, and returns its queue.Queue.EngineID.
	Greet() (engineID uint64, err error)
}

// proxy is a Leader on another node.
type proxy interface {
	// Abandon ends a consumer and requeues its unsettled deliveries, before any later call of Consume
	// takes effect there. It does not block, and does nothing unless the consumer is attached.
	Abandon(c *queue.Consumer)
}

// Queue is the handle through which the clients of this node use a queue.
type Queue struct {
	vhost string
	id    uint64
	opts  *Options
	run   uint64 // identifies this handle's sequence of message numbers

	// local is the engine while this node leads a classic queue. localCalls counts the calls in
	// flight to it. direct is set while publications go to it unnumbered.
	local      atomic.Pointer[queue.Queue]
	localCalls atomic.Int64
	direct     atomic.Bool
	// redated is the latest time to which send has dated publications, in Unix milliseconds.
	redated atomic.Int64

	// abandoning is held by abandonReplaced, so that a later transition does not get ahead of it.
	abandoning sync.Mutex
	// order is held while requests are passed to the leader, so that they arrive in sequence.
	order sync.Mutex
	mu    sync.Mutex // guards the fields below

	phase  phase
	leader Leader          // nil unless phase.hasLeader
	turn   uint64          // incremented whenever a leader is set or lost
	change tasks.Broadcast // woken by each change of state

	engineID      engineID             // of the current or last leader
	sequencer     bool                 // see SetSequencer
	stream        bool                 // see SetStream
	postponed     *transition          // set in phaseDormant
	late          []queue.Arrival      // the requests of phaseYielded
	deadLetters   []*queue.Publication // waiting for Options.ForwardDeadLetters
	former        uint64               // turn of the previous leader, while its answers count
	consumerEnded bool                 // the leader has ended a consumer; see renew
	// prepared is the leader that PrepareDelete has paused, or nil.
	prepared   Leader
	replicated atomic.Bool // see SetReplicated
	life       *lifetime   // nil until AfterDrop is called

	senderSequence senderSequence
	resending      bool                          // see sendSoon
	consumers      map[*queue.Consumer]*consumer // except those that the local engine tracks
	// loose are the unsettled deliveries that belong to no consumer: those of basic.get, and those
	// of consumers cancelled under an earlier leader.
	loose   offsets.Set
	settled settled
	// replaced are the attachments that no longer count, and that their leaders may still serve.
	replaced []*attachment

	attempts attempts // has its own lock
}

// legacyLeader is a Greeter that may speak version 1 of the peer protocol. When a queue moves
// between two such nodes, the old leader passes its consumers to the new one, including those that
// this handle re-attaches itself.
type legacyLeader interface {
	Greeter
	IsLegacy() bool
	// Withdraw cancels a consumer and requeues its unsettled deliveries.
	Withdraw(c *queue.Consumer)
}

func isLegacy(h Leader) bool {
	b, ok := h.(legacyLeader)
	return ok && b.IsLegacy()
}

var _ queue.Handle = (*Queue)(nil)

// New returns a handle without a leader for queue id. o.SetDefaults must have been called.
func New(id uint64, o *Options) *Queue {
	return &Queue{id: id, opts: o, run: o.Run<<32 | uint64(o.made.Add(1))}
}

// ID implements queue.Handle.
func (q *Queue) ID() uint64 { return q.id }

// reached returns the leader, or nil if there is none or a transition is running. The leader may
// not have been greeted yet.
func (q *Queue) reached() Leader {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.phase == phaseDormant {
		return q.leader
	}
	return q.usableLeader()
}

// HasLeader reports whether the queue has a leader or is between Yield and Restore.
func (q *Queue) HasLeader() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leader != nil || q.phase == phaseYielded
}

// Attached reports whether all consumers and unanswered publications have been re-attached to h. A
// nil h means the current leader.
func (q *Queue) Attached(h Leader) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return (h == nil || q.leader == h) && (q.phase == phaseOpen || q.phase == phaseDormant)
}

// activate starts the postponed transition, if there is one. mu is held.
func (q *Queue) activate() {
	if q.phase == phaseDormant {
		go q.postponed.run()
		q.phase, q.postponed = phaseAttaching, nil
	}
}

func (q *Queue) usableLeader() Leader {
	if q.phase != phaseOpen {
		return nil
	}
	return q.leader
}

// await waits for a usable leader whose turn is greater than after. It returns phase.err if the
// handle has ended, and queue.ErrUnavailable if it is abandoned or ctx ends.
func (q *Queue) await(ctx context.Context, after uint64) (Leader, uint64, error) {
	for {
		q.mu.Lock()
		if q.phase.ended() || (q.phase == phaseOpen && q.turn > after) {
			defer q.mu.Unlock()
			return q.leader, q.turn, q.phase.err()
		}
		if q.phase == phaseAbandoned || q.phase == phaseAwaiting {
			q.mu.Unlock()
			return nil, 0, queue.ErrUnavailable
		}
		q.activate()
		change := q.change.Next()
		q.mu.Unlock()
		if !tasks.Await(change, ctx.Done()) {
			return nil, 0, queue.ErrUnavailable
		}
	}
}

// retryPause is the delay before a failed call is repeated on the same leader.
const retryPause = 100 * time.Millisecond

// ask calls fn with the leader until it answers or CallTimeout expires. A former leader reports
// that the queue is gone or unavailable. Both errors are retried, because this node will soon learn
// of a new leader or of the deletion.
func (q *Queue) ask(fn func(h Leader, turn uint64) error) error {
	return q.askWithin(q.opts.CallTimeout, fn)
}

// statusTimeout is how long Status waits for the leader of a quorum queue. It is short because
// clients declare queues whenever they connect, and a declare succeeds without a leader.
const statusTimeout = time.Second

// SetSequencer marks the queue as an exchange's sequencer, which forwards messages instead of
// storing them. A new leader cannot know what the previous one forwarded, so publications in flight
// are refused instead of resent.
func (q *Queue) SetSequencer() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sequencer = true
}

// SetReplicated records whether the queue is a quorum queue.
func (q *Queue) SetReplicated(is bool) { q.replicated.Store(is) }

// askWithin is ask with a shorter timeout.
func (q *Queue) askWithin(limit time.Duration, fn func(h Leader, turn uint64) error) error {
	if e := q.local.Load(); e != nil && q.direct.Load() {
		if err := fn(e, 0); !errors.Is(err, queue.ErrUnavailable) {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(q.opts.Waits, min(limit, q.opts.CallTimeout))
	defer cancel()
	for {
		h, turn, err := q.await(ctx, 0)
		if err != nil {
			return err
		}
		if !q.caughtUp(turn) {
			continue
		}
		if err = fn(h, turn); !errors.Is(err, queue.ErrUnavailable) && !errors.Is(err, queue.ErrGone) {
			return err
		}
		if _, local := h.(*queue.Queue); local && errors.Is(err, queue.ErrGone) {
			return err
		}
		q.renew(turn)
		pause, stop := context.WithTimeout(ctx, retryPause)
		_, _, ended := q.await(pause, turn)
		stop()
		if errors.Is(ended, queue.ErrGone) {
			return ended
		}
		if ctx.Err() != nil {
			return err
		}
	}
}

// caughtUp waits until the requests that were waiting have been passed to the leader, and reports
// whether turn is still current.
func (q *Queue) caughtUp(turn uint64) bool {
	q.order.Lock()
	defer q.order.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.turn == turn
}

// Get implements queue.Handle.
func (q *Queue) Get(noAck bool) (piece queue.Piece, remaining int, ok bool, err error) {
	err = q.ask(func(h Leader, turn uint64) (err error) {
		piece, remaining, ok, err = h.Get(noAck)
		if err != nil || !ok || noAck {
			return err
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		// The leader changed during the call. A new leader has the message ready. Return it in case
		// the same engine still leads.
		if q.turn != turn && (turn != 0 || q.local.Load() != h) {
			go h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Return, Ranges: []queue.Range{{First: piece.First, Last: piece.First}}})
			return queue.ErrUnavailable
		}
		if q.loose.Add(rangeOf(&piece)); piece.Attempts > 0 {
			q.attempts.note(piece.Attempts, rangeOf(&piece))
		}
		return nil
	})
	if err != nil {
		return queue.Piece{}, 0, false, err
	}
	return piece, remaining, ok, nil
}

// Purge implements queue.Handle.
func (q *Queue) Purge() (n int, err error) {
	err = q.ask(func(h Leader, _ uint64) (err error) {
		n, err = h.Purge()
		return err
	})
	return n, err
}

// Touch implements queue.Handle.
func (q *Queue) Touch() {
	if h := q.reached(); h != nil {
		h.Touch()
	}
}

// Status implements queue.Handle.
func (q *Queue) Status() (queue.Status, error) { return q.status(false, false) }

// Declare is Touch and Status on one leader, so the use has counted if it succeeds. With patient it
// waits for the leader of a quorum queue as long as other calls do.
func Declare(h queue.Handle, patient bool) (queue.Status, error) {
	if q, ok := h.(interface {
		status(touch, patient bool) (queue.Status, error)
	}); ok {
		return q.status(true, patient)
	}
	h.Touch()
	return h.Status()
}

func (q *Queue) status(touch, patient bool) (s queue.Status, err error) {
	limit := q.opts.CallTimeout
	if q.replicated.Load() && !patient {
		limit = statusTimeout
	}
	err = q.askWithin(limit, func(h Leader, _ uint64) (err error) {
		if touch {
			h.Touch()
		}
		s, err = h.Status()
		return err
	})
	return s, err
}

// PrepareDelete implements queue.Handle.
func (q *Queue) PrepareDelete(ifUnused, ifEmpty bool) (n int, err error) {
	err = q.ask(func(h Leader, _ uint64) (err error) {
		if n, err = h.PrepareDelete(ifUnused, ifEmpty); err == nil {
			q.mu.Lock()
			q.prepared = h
			q.mu.Unlock()
		}
		return err
	})
	return n, err
}

// Resume implements queue.Handle. It resumes the leader that PrepareDelete paused, not a later one.
func (q *Queue) Resume() {
	q.mu.Lock()
	h := q.prepared
	q.prepared = nil
	q.mu.Unlock()
	if h != nil {
		h.Resume()
	}
}

// Drop implements queue.Handle: the queue is deleted.
func (q *Queue) Drop() { q.end(phaseDropped) }

// Close refuses all waiting requests when the node shuts down. It does nothing if the engine is
// local, because the engine refuses them itself.
func (q *Queue) Close() {
	if q.local.Load() == nil {
		q.end(phaseClosed)
	}
}

// end answers all waiting requests. Consumers are cancelled only if the queue was deleted.
func (q *Queue) end(final phase) {
	why := final.err()
	q.mu.Lock()
	if q.phase.ended() {
		q.mu.Unlock()
		return
	}
	q.lose()
	q.phase = final
	q.endLife()
	late := q.late
	q.late = nil
	q.change.Wake()
	waiting, waited := q.senderSequence.takeAll(), q.senderSequence.waited
	consumers := q.consumers
	q.consumers = nil
	settled := q.settled.takeAll()
	q.mu.Unlock()
	for _, p := range waiting {
		if p.first <= waited || p.stuck() { // it is not known that the queue ever had it
			p.refuse()
		} else {
			p.finish(why)
		}
	}
	for _, s := range settled {
		s.end(why)
	}
	q.answerLate(late)
	if final == phaseDropped {
		tellCancelled(consumers)
	}
}

// answerLate answers the requests that were deferred since Yield.
func (q *Queue) answerLate(list []queue.Arrival) {
	if len(list) == 0 {
		return
	}
	defer q.forward()
	q.order.Lock()
	defer q.order.Unlock()
	q.resume(list)
}

// tellCancelled notifies the consumers that their clients have not already cancelled.
func tellCancelled(consumers map[*queue.Consumer]*consumer) {
	for _, c := range consumers {
		c.mu.Lock()
		c.current.Store(nil)
		c.former.Store(nil)
		tell := !c.cancelled && !c.starting
		c.untold = !c.cancelled && c.starting
		c.mu.Unlock()
		if tell {
			c.client.Receiver.Cancelled(c.client)
		}
	}
}
