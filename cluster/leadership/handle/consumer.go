package handle

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/internal/planted"
)

// consumer is a client's consumer. It outlives its attachments to individual leaders.
type consumer struct {
	q      *Queue
	client *queue.Consumer
	// current is the attachment to the current leader, or nil. It is written with mu held.
	current atomic.Pointer[attachment]
	// former is the attachment to an earlier leader that may have deliveries in flight, or nil; see
	// linger. It is written with mu held.
	former atomic.Pointer[attachment]
	// key and received are the results of Resumption.
	key, received atomic.Uint64

	mu        sync.Mutex
	served    bool        // has received a delivery
	cancelled bool        // Cancel was called, or the leader refused it
	gone      bool        // Cancel has returned
	abandoned bool        // Abandon has removed it
	starting  bool        // Consume has not returned
	untold    bool        // it was ended while starting, and its client does not know yet
	held      offsets.Set // delivered and not settled
	// from is a copy of held made at the last leader change. void is the part of it that can no
	// longer be settled.
	from, void []queue.Range
	// attaching is non-nil during an attempt to attach and is closed when that ends. early holds
	// the deliveries received during the attempt.
	attaching chan struct{}
	early     offsets.Set
	// before is closed once a no-ack consumer has received all deliveries from the previous leader.
	// It is nil if there was none.
	before chan struct{}
	// next is the offset at which a consumer of a stream continues.
	next uint64
}

// attachment registers a consumer with one leader and receives that leader's deliveries.
type attachment struct {
	queue.Consumer
	of *consumer
	to Leader
	// arrived is the channel in consumer.before, set when the leader is replaced.
	arrived chan struct{}
	// ended is set when the leader will send nothing more, and last, if not nil, is closed then.
	// consumer.mu guards both.
	ended bool
	last  chan struct{}
}

func (c *consumer) attachment(to Leader) *attachment {
	a := &attachment{of: c, to: to}
	k := c.client
	a.Consumer = queue.Consumer{Tag: k.Tag, NoAck: k.NoAck, Exclusive: k.Exclusive, Priority: k.Priority, Prefetch: k.Prefetch,
		Shared: k.Shared, Metered: k.Metered, Credit: k.Credit, FailsOver: k.FailsOver, Unthrottled: k.Unthrottled, Receiver: a, Tracked: true}
	return a
}

// makeCurrent makes a the attachment whose deliveries count. consumer.mu is held.
func (a *attachment) makeCurrent() {
	c := a.of
	if r := c.client.Stream; r != nil {
		a.Stream = r.At(c.next)
		if planted.On(planted.ResumeAtEnd) && a.Returning {
			a.Stream.From = queue.Position{}
		}
	}
	c.current.Store(a)
}

// represent makes the client report the activity of a. For streams, see ActivityChanged.
func (a *attachment) represent() {
	if a.Stream == nil {
		a.of.client.AttachedAs(&a.Consumer)
	}
}

func (a *attachment) isCurrent() bool { return a.of.current.Load() == a }

// accepting reports whether deliveries through a still reach the client.
func (a *attachment) accepting() bool { return a.isCurrent() || a.of.former.Load() == a }

// linger keeps accepting the deliveries that the previous leader has already sent. Otherwise the
// next leader would have to mark them redelivered if other consumers have received later messages.
// It returns a channel that is closed when all have arrived, or nil if none can be in flight.
// consumer.mu is held.
func (a *attachment) linger() <-chan struct{} {
	c := a.of
	if _, remote := a.to.(Greeter); !remote || a.ended || c.cancelled || c.attaching != nil {
		return nil
	}
	a.last = make(chan struct{})
	c.former.Store(a)
	return a.last
}

// end records that no more deliveries arrive through a.
func (a *attachment) end() {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	if !a.ended && a.last != nil {
		close(a.last)
	}
	a.ended = true
}

// abandon ends a at a leader on another node. One of protocol 1 may have passed it on; see legacyLeader.
func (a *attachment) abandon() {
	if p, remote := a.to.(proxy); remote && !isLegacy(a.to) {
		p.Abandon(&a.Consumer)
	}
}

// endIfReplaced follows a successful Consume. If a was replaced during that call, it may have been
// ended too early, and the leader would keep a consumer without a client.
func (a *attachment) endIfReplaced() {
	switch {
	case a.accepting():
	case a.Stream != nil, a.NoAck:
		a.to.Cancel(&a.Consumer)
	default:
		a.abandon()
	}
}

// Reserve implements queue.Receiver.
func (a *attachment) Reserve(from *queue.Consumer, n int) int {
	if !a.accepting() {
		return 0
	}
	a.of.client.ExpectLarge(from.ExpectsLarge())
	return a.of.client.Receiver.Reserve(a.of.client, n)
}

// Unreserve implements queue.Receiver.
func (a *attachment) Unreserve(_ *queue.Consumer, n int) {
	a.of.client.Receiver.Unreserve(a.of.client, n)
}

// Deliver implements queue.Receiver. Late deliveries from an earlier leader are returned, and the
// current leader delivers them again. No-ack deliveries have already left the queue, so they are
// passed on even when late.
func (a *attachment) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	c := a.of
	if a.Stream != nil {
		a.deliverRead(pieces)
		return
	}
	c.mu.Lock()
	c.served = true
	if c.client.NoAck && !c.gone {
		defer c.mu.Unlock()
		for i := range pieces {
			c.received.Add(uint64(pieces[i].Count))
		}
		c.client.Receiver.Deliver(c.client, pieces)
		return
	}
	if !a.accepting() || c.gone {
		c.mu.Unlock() // giveBack wakes other consumers, which takes Queue.mu
		if !c.client.NoAck {
			a.giveBack(pieces)
		}
		return
	}
	defer c.mu.Unlock()
	for i := range pieces {
		c.held.Add(rangeOf(&pieces[i]))
		if n := pieces[i].Attempts; n > 0 {
			c.q.attempts.note(n, rangeOf(&pieces[i]))
		}
		if c.attaching != nil {
			c.early.Add(rangeOf(&pieces[i]))
		}
	}
	c.client.Receiver.Deliver(c.client, pieces)
}

// Resumption identifies a no-ack consumer to a leader on another node, and says how many messages it
// has received. The leader repeats those that a lost link had in flight.
func (a *attachment) Resumption() (key, received uint64) {
	a.of.key.CompareAndSwap(0, rand.Uint64()|1)
	return a.of.key.Load(), a.of.received.Load()
}

// giveBack returns deliveries that the client must not see. It bypasses the handle, which may still
// be attaching. It has no effect if their sender no longer leads or its link is lost.
func (a *attachment) giveBack(pieces []queue.Piece) {
	n := 0
	v := &queue.Settlement{Consumer: &a.Consumer, Outcome: queue.Return}
	for i := range pieces {
		n += pieces[i].Count
		v.Ranges = append(v.Ranges, rangeOf(&pieces[i]))
	}
	c := a.of
	c.client.Receiver.Unreserve(c.client, n)
	v.Handle = a.to
	go a.to.Settle(v)
	if a.Metered {
		go c.q.Wake(c.client) // the current leader may have been refused this credit
	}
}

func rangeOf(p *queue.Piece) queue.Range {
	return queue.Range{First: p.First, Last: p.First + uint64(p.Count) - 1}
}

// Flush implements queue.Receiver.
func (a *attachment) Flush(_ *queue.Consumer, inline bool) {
	a.of.client.Receiver.Flush(a.of.client, inline)
}

// Cancelled implements queue.Receiver. It does not notify the client: Lead, Lose or Drop will
// report what happened to the queue. If none of them is called, renew recovers.
func (a *attachment) Cancelled(*queue.Consumer) {
	if err := a.Failure(); err != nil {
		a.fail(err)
	}
	if _, greets := a.to.(Greeter); !greets {
		return
	}
	a.end()
	time.AfterFunc(renewPause, func() {
		q := a.of.q
		q.mu.Lock()
		turn := q.turn
		// Ignore a consumer that has been cancelled or re-attached since.
		q.consumerEnded = q.consumerEnded || a.isCurrent() && q.consumers[a.of.client] == a.of
		q.mu.Unlock()
		q.renew(turn)
	})
}

// renewPause is the delay between a leader ending a consumer and the call to renew.
const renewPause = 2 * time.Second

// Consume implements queue.Handle. A consumer that comes too late to prevent a deletion, or whose
// queue is abandoned meanwhile, gets an error. A cancellation would tell its client that it had been
// attached.
func (q *Queue) Consume(client *queue.Consumer) error {
	c := &consumer{q: q, client: client, starting: true}
	if err := c.resolve(); err != nil {
		return err
	}
	pending, err := c.start()
	if pending {
		ctx, cancel := context.WithTimeout(q.opts.Waits, q.opts.CallTimeout)
		defer cancel()
		if _, _, ended := q.await(ctx, 0); errors.Is(ended, queue.ErrGone) {
			err = ended
		} else if c.dropAbandoned() {
			err = queue.ErrUnavailable
		}
	}
	c.mu.Lock()
	c.starting = false
	tell := c.untold && err == nil
	c.mu.Unlock()
	if tell {
		client.Receiver.Cancelled(client)
	}
	return err
}

// dropAbandoned reports whether Abandon has removed a starting consumer before its first delivery. If
// so, the client is not told of a cancellation.
func (c *consumer) dropAbandoned() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.abandoned || c.served {
		return false
	}
	c.cancelled, c.gone = true, true
	return true
}

// start attaches a new consumer. pending means that a transition attaches it to the next leader.
func (c *consumer) start() (pending bool, err error) {
	q, client := c.q, c.client
	err = q.ask(func(h Leader, turn uint64) error {
		if e, local := h.(*queue.Queue); local {
			return e.Consume(client) // the engine tracks its deliveries
		}
		a := c.attachment(h)
		q.mu.Lock()
		if q.turn != turn {
			q.mu.Unlock()
			return queue.ErrUnavailable
		}
		// Register c first, so that a new leader gets it too: the call may succeed and its answer
		// be lost.
		q.keep(c)
		c.mu.Lock()
		a.makeCurrent()
		a.represent()
		c.mu.Unlock()
		q.mu.Unlock()
		err := h.Consume(&a.Consumer)
		if err == nil {
			a.endIfReplaced()
			return nil
		}
		a.end()
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.turn == turn { // no transition has attached it
			q.forget(client)
		} else if !q.phase.ended() {
			pending, err = true, nil
		}
		return err
	})
	return pending, err
}

// Cancel implements queue.Handle.
func (q *Queue) Cancel(client *queue.Consumer) {
	if e := q.local.Load(); e != nil && client.At(e) {
		if e.Cancel(client); q.local.Load() == e {
			return // otherwise Restore may be adopting the consumer
		}
	}
	q.mu.Lock()
	for q.phase == phaseYielded {
		change := q.change.Next()
		q.mu.Unlock()
		<-change
		q.mu.Lock()
	}
	c := q.consumers[client]
	q.mu.Unlock()
	if c == nil {
		return
	}
	c.mu.Lock()
	c.cancelled = true
	a := c.current.Load() // an attach may be in progress
	c.mu.Unlock()
	if a != nil {
		a.Lost.Store(client.Lost.Load())
		a.to.Cancel(&a.Consumer)
	}
	if c.client.NoAck && c.client.Stream == nil { // deliveries that arrive after Cancel returns would be lost
		c.awaitArrived()
		c.awaitAttached()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.gone = true; c.held.Len() == 0 && q.consumers[client] == c {
		q.forget(client)
	}
}

// awaitArrived waits until a no-ack consumer has received all deliveries from the previous leader.
func (c *consumer) awaitArrived() {
	c.mu.Lock()
	before := c.before
	c.mu.Unlock()
	if before != nil {
		<-before
	}
}

// awaitAttached waits for the end of any attempt to attach c, which is cancelled.
func (c *consumer) awaitAttached() {
	c.mu.Lock()
	attaching := c.attaching
	c.mu.Unlock()
	if attaching != nil {
		<-attaching
	}
}

// Wake implements queue.Handle.
func (q *Queue) Wake(client *queue.Consumer) {
	if e := q.local.Load(); e != nil && client.At(e) {
		e.Wake(client)
		return
	}
	q.mu.Lock()
	c := q.consumers[client]
	q.mu.Unlock()
	if c == nil {
		return
	}
	if a := c.current.Load(); a != nil {
		a.to.Wake(&a.Consumer)
	}
}

// keep registers a consumer, and forget removes it. mu is held.
func (q *Queue) keep(c *consumer) {
	if q.consumers == nil {
		q.consumers = make(map[*queue.Consumer]*consumer)
	}
	q.consumers[c.client] = c
}

func (q *Queue) forget(client *queue.Consumer) {
	if delete(q.consumers, client); len(q.consumers) == 0 {
		q.consumers = nil // most queues are not used most of the time
	}
}
