package handle

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// Options are what the sessions of a node have in common.
type Options struct {
	// Node is a number that stands for this node in the logs of the queues, Run that of its run, never 0.
	Node, Run uint64
	// PublishTimeout is how long a publication waits for a leader before it is refused; 0 stands for 30 seconds.
	PublishTimeout time.Duration
	// CallTimeout is how long calls that wait for the queue's answer wait for a leader; 0 stands for 10 seconds.
	CallTimeout time.Duration
	// Waits ends when nobody is to wait for a leader any more; nil stands for never.
	Waits context.Context
	// ForwardDeadLetters publishes dead letters to a queue until that has them for good: they come from a queue of this node, which has led this one until now. It is
	// called from any goroutine and must not block.
	ForwardDeadLetters func(to queue.Handle, p *queue.Publication)
	Logger             *slog.Logger

	made atomic.Uint32 // counts sessions
}

const (
	defaultPublishTimeout = 30 * time.Second
	defaultCallTimeout    = 10 * time.Second
)

// SetDefaults fills in what is not set.
func (o *Options) SetDefaults() {
	if o.PublishTimeout == 0 {
		o.PublishTimeout = defaultPublishTimeout
	}
	if o.CallTimeout == 0 {
		o.CallTimeout = defaultCallTimeout
	}
	if o.Waits == nil {
		o.Waits = context.Background()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

// Leader is the handle of a queue at the node that leads it: its engine, or a link to that. It is good for one reign and one link. When either is over
// the queue has back what was given over it, and Lead gets another handle, even if the node is the same.
type Leader interface {
	queue.Handle
	// Claim gives back deliveries of before that no consumer has any more but its client. It returns those that cannot be settled any more, and which
	// of them others have.
	Claim(held []queue.Range) (void, taken []queue.Range, err error)
}

// Greeter is a Leader that has to be asked whether it leads the queue by now, before it is used. That waits until somebody uses the queue.
type Greeter interface {
	Leader
	// Greet returns when it does. lineage is queue.Queue.Lineage.
	Greet() (engineID uint64, err error)
}

// Queue is a queue as the clients of this node use it. See the package comment.
type Queue struct {
	id   uint64
	opts *Options
	run  uint64 // names the numbers of the session's publications

	// here is the engine while this node leads the queue, which is a classic one; users counts those who are about to give it something. straight says that
	// publications go there as they are.
	here     atomic.Pointer[queue.Queue]
	users    atomic.Int64
	straight atomic.Bool

	order sync.Mutex
	mu    sync.Mutex

	// leader is nil while none is known. open says that everything from before has been given to it.
	leader Leader
	open   bool
	turn   uint64        // counts leaders and their losses
	change chan struct{} // closed when something changes that somebody may wait for; nil if nobody does
	// engineID is that of the leader, or of the last one, see queue.Queue.Lineage; 0 for a replicated queue.
	engineID uint64
	forwards bool        // see Forwards
	dormant  *transition // to the leader, which gets it when a client uses the queue
	turning  bool        // the engine of this node is to leave something, see Yield
	late     []queue.Arrival
	letters  []*queue.Publication // to be forwarded, see Options.Letters
	former   uint64               // turn of the leader before, while its answers count
	away     bool                 // the leader is, and nobody waits for it, see Abandon
	cut      bool                 // the leader has ended consumers, see renew
	// prepared is the leader that PrepareDelete holds still, nil if none.
	prepared Leader
	brief    atomic.Bool // see Replicated
	ended    error       // the queue is deleted (queue.ErrGone), or the node goes down (queue.ErrUnavailable)

	senderSequence senderSequence
	resending      bool                          // see sendSoon
	consumers      map[*queue.Consumer]*consumer // but for those of which here keeps account
	// loose are deliveries that are not settled and belong to no consumer of the leader: those of basic.get, and of consumers that were cancelled
	// under an earlier leader.
	loose   offsets.Set
	settled settled
}

// legacyLeader is a Greeter that may be of an earlier release: such a leader has the next one of its kind adopt its consumers, also those that come back by
// themselves.
type legacyLeader interface {
	Greeter
	IsLegacy() bool
	// Withdraw ends a consumer, and has the queue take back what that holds.
	Withdraw(c *queue.Consumer)
}

func isLegacy(h Leader) bool {
	b, ok := h.(legacyLeader)
	return ok && b.IsLegacy()
}

var _ queue.Handle = (*Queue)(nil)

// New returns the session of queue id, which has no leader yet. Options must have their defaults.
func New(id uint64, o *Options) *Queue {
	return &Queue{id: id, opts: o, run: o.Run<<32 | uint64(o.made.Add(1))}
}

// ID implements queue.Handle.
func (q *Queue) ID() uint64 { return q.id }

// signal wakes those who wait for a change. mu is held.
func (q *Queue) signal() {
	if q.change != nil {
		close(q.change)
		q.change = nil
	}
}

// changed returns what is closed by the next signal. mu is held.
func (q *Queue) changed() <-chan struct{} {
	if q.change == nil {
		q.change = make(chan struct{})
	}
	return q.change
}

// Reached returns the leader if it can be told something that needs nothing from before.
func (q *Queue) Reached() Leader {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dormant != nil {
		return q.leader
	}
	return q.presentLocked()
}

// Led reports whether the queue has a leader, or is about to leave that of this node.
func (q *Queue) Led() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leader != nil || q.turning
}

// Has reports whether h, or whoever leads the queue if that is nil, has everything that clients have of it.
func (q *Queue) Has(h Leader) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return (h == nil || q.leader == h) && (q.open || q.dormant != nil)
}

// proposeNoop has a leader get ready to which nothing was to be given until now. mu is held.
func (q *Queue) proposeNoop() {
	if t := q.dormant; t != nil {
		q.dormant = nil
		go t.run()
	}
}

func (q *Queue) presentLocked() Leader {
	if !q.open || q.ended != nil {
		return nil
	}
	return q.leader
}

// await returns the leader that can be used, and its turn, as soon as there is one of a later turn than after. Errors: that of the end of q, or
// queue.ErrUnavailable when ctx ends.
func (q *Queue) await(ctx context.Context, after uint64) (Leader, uint64, error) {
	for {
		q.mu.Lock()
		if q.ended != nil || q.open && q.turn > after {
			defer q.mu.Unlock()
			return q.leader, q.turn, q.ended
		}
		if q.away {
			q.mu.Unlock()
			return nil, 0, queue.ErrUnavailable
		}
		q.proposeNoop()
		change := q.changed()
		q.mu.Unlock()
		select {
		case <-change:
		case <-ctx.Done():
			return nil, 0, queue.ErrUnavailable
		}
	}
}

// again is after how long a call asks a leader again that could not answer.
const again = 100 * time.Millisecond

// ask calls fn with the leader until that answers, or the time for that is over. A leader that is none any more says that the queue is gone or
// cannot be reached. Then there is another one soon, or the queue is deleted, which this node learns soon.
func (q *Queue) ask(fn func(h Leader, turn uint64) error) error {
	return q.askWithin(q.opts.CallTimeout, fn)
}

// statusTimeout is how long Status waits for the leader of a replicated queue: declares answer without one, and clients declare queues whenever they connect.
const statusTimeout = time.Second

// Forwards says that the queue is the sequencer of an exchange. No leader knows what the one before
// has passed on, so publications that were in flight are refused instead of sent again.
func (q *Queue) Forwards() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.forwards = true
}

// Replicated says whether the queue is a replicated one.
func (q *Queue) Replicated(is bool) { q.brief.Store(is) }

// askWithin is ask with another time to wait for a leader.
func (q *Queue) askWithin(limit time.Duration, fn func(h Leader, turn uint64) error) error {
	if e := q.here.Load(); e != nil && q.straight.Load() {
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
		if _, here := h.(*queue.Queue); here && errors.Is(err, queue.ErrGone) {
			return err
		}
		q.renew(turn)
		pause, stop := context.WithTimeout(ctx, again)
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

// caughtUp returns when the leader of that turn has got what has waited for it, and false if there is another one by then.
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
		if q.turn != turn && (turn != 0 || q.here.Load() != h) { // the next leader has it ready, and so has this one if it is still there
			go h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Return, Ranges: []queue.Range{{First: piece.First, Last: piece.First}}})
			return queue.ErrUnavailable
		}
		q.loose.Add(queue.Range{First: piece.First, Last: piece.First})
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
	if h := q.Reached(); h != nil {
		h.Touch()
	}
}

// Status implements queue.Handle.
func (q *Queue) Status() (s queue.Status, err error) {
	limit := q.opts.CallTimeout
	if q.brief.Load() {
		limit = statusTimeout
	}
	err = q.askWithin(limit, func(h Leader, _ uint64) (err error) {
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

// Resume implements queue.Handle. A leader that has come since PrepareDelete is not held still.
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
func (q *Queue) Drop() { q.end(queue.ErrGone) }

// Close refuses everything that waits, because the node goes down. An engine of this node sees to that itself.
func (q *Queue) Close() {
	if q.here.Load() == nil {
		q.end(queue.ErrUnavailable)
	}
}

// end answers everything that waits. Only consumers of a deleted queue are told.
func (q *Queue) end(why error) {
	q.mu.Lock()
	if q.ended != nil {
		q.mu.Unlock()
		return
	}
	q.ended = why
	q.lose()
	late := q.late
	q.turning, q.late = false, nil
	q.signal()
	waiting := q.senderSequence.takeAll()
	consumers := q.consumers
	q.consumers = nil
	settled := q.settled.takeAll()
	q.mu.Unlock()
	for _, p := range waiting {
		if errors.Is(why, queue.ErrGone) {
			p.answer(nil) // a deleted queue counts as having taken the message
		} else {
			p.refuse()
		}
	}
	for _, s := range settled {
		s.end(why)
	}
	q.answerLate(late)
	if !errors.Is(why, queue.ErrGone) {
		return
	}
	tellCancelled(consumers)
}

// answerLate gives things that have waited their answers, or the next leader.
func (q *Queue) answerLate(list []queue.Arrival) {
	if len(list) == 0 {
		return
	}
	defer q.forward()
	q.order.Lock()
	defer q.order.Unlock()
	q.resume(list)
}

// tellCancelled ends consumers whose clients have not done so.
func tellCancelled(consumers map[*queue.Consumer]*consumer) {
	for _, c := range consumers {
		c.mu.Lock()
		c.current.Store(nil)
		c.former.Store(nil)
		tell := !c.cancelled
		c.mu.Unlock()
		if tell {
			c.client.Receiver.Cancelled(c.client)
		}
	}
}
