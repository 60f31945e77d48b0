package handle

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// consumer is a consumer of a client, whichever leader it is attached to.
type consumer struct {
	q      *Queue
	client *queue.Consumer
	// current is how it is attached; nil if it is not. It changes with mu held.
	current atomic.Pointer[attachment]
	// former is how it was attached to a classic leader from which deliveries may be on their way, see linger; nil if there is none. It changes with mu held.
	former atomic.Pointer[attachment]

	mu        sync.Mutex
	served    bool        // it has got something
	cancelled bool        // the client does not want it any more
	gone      bool        // and Cancel has returned
	held      offsets.Set // delivered and not settled
	// from is what it held when the present leader came, void what of that cannot be settled any more.
	from, void []queue.Range
	// attaching is closed when the present attempt to attach it is over, nil if there is none. early has what that has delivered since.
	attaching chan struct{}
	early     offsets.Set
	// before is closed when everything is here that a former leader has given it, if it needs no acknowledgement; nil if there was none.
	before chan struct{}
}

// attachment is a consumer as one leader has it. It is the receiver there.
type attachment struct {
	queue.Consumer
	of *consumer
	to Leader
	// arrived is consumer.before, when the next leader has come.
	arrived chan struct{}
	// ended says that the leader has said its last word, and last is closed then if it is not nil. Both are guarded by consumer.mu.
	ended bool
	last  chan struct{}
}

func (c *consumer) attachment(to Leader) *attachment {
	a := &attachment{of: c, to: to}
	k := c.client
	a.Consumer = queue.Consumer{Tag: k.Tag, NoAck: k.NoAck, Exclusive: k.Exclusive, Priority: k.Priority, Prefetch: k.Prefetch,
		Shared: k.Shared, Receiver: a, Tracked: true}
	return a
}

func (a *attachment) present() bool { return a.of.current.Load() == a }

// heard says that the client gets what comes by a.
func (a *attachment) heard() bool { return a.present() || a.of.former.Load() == a }

// linger has the client get what the leader before has sent it, and returns a channel that is closed when all of that is here; nil if nothing can be on its
// way. The next leader would have to mark it as redelivered if other consumers have got later messages. mu of the consumer is held.
func (a *attachment) linger() <-chan struct{} {
	c := a.of
	if _, far := a.to.(Greeter); !far || a.ended || c.cancelled || c.attaching != nil {
		return nil
	}
	a.last = make(chan struct{})
	c.former.Store(a)
	return a.last
}

// end notes that nothing more comes by a.
func (a *attachment) end() {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	if !a.ended && a.last != nil {
		close(a.last)
	}
	a.ended = true
}

// Reserve implements queue.Receiver.
func (a *attachment) Reserve(_ *queue.Consumer, n int) int {
	if !a.heard() {
		return 0
	}
	return a.of.client.Receiver.Reserve(a.of.client, n)
}

// Unreserve implements queue.Receiver.
func (a *attachment) Unreserve(_ *queue.Consumer, n int) {
	a.of.client.Receiver.Unreserve(a.of.client, n)
}

// Deliver implements queue.Receiver. What comes too late from a former leader the present one delivers, unless it needs no acknowledgement: then it has
// left the queue.
func (a *attachment) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	c := a.of
	c.mu.Lock()
	c.served = true
	if c.client.NoAck && !c.gone {
		defer c.mu.Unlock()
		c.client.Receiver.Deliver(c.client, pieces)
		return
	}
	if !a.heard() || c.gone {
		c.mu.Unlock() // giving back wakes other consumers, which takes Queue.mu
		if !c.client.NoAck {
			a.giveBack(pieces)
		}
		return
	}
	defer c.mu.Unlock()
	for i := range pieces {
		c.held.Add(rangeOf(&pieces[i]))
		if c.attaching != nil {
			c.early.Add(rangeOf(&pieces[i]))
		}
	}
	c.client.Receiver.Deliver(c.client, pieces)
}

// giveBack returns what the client is not to see. The leader may not have everything from before yet. If it is none any more, or the link is lost,
// nothing comes of it.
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
}

func rangeOf(p *queue.Piece) queue.Range {
	return queue.Range{First: p.First, Last: p.First + uint64(p.Count) - 1}
}

// Flush implements queue.Receiver.
func (a *attachment) Flush(_ *queue.Consumer, inline bool) {
	a.of.client.Receiver.Flush(a.of.client, inline)
}

// Cancelled implements queue.Receiver. The session is told by others what has become of the leader, or of the queue, but for one case, see renew.
func (a *attachment) Cancelled(*queue.Consumer) {
	if _, greets := a.to.(Greeter); !greets {
		return
	}
	a.end()
	time.AfterFunc(renewPause, func() {
		q := a.of.q
		q.mu.Lock()
		turn := q.turn
		q.cut = q.cut || a.present() && q.consumers[a.of.client] == a.of // else it has been cancelled since
		q.mu.Unlock()
		q.renew(turn)
	})
}

// renewPause is how long after the end of a consumer its leader is greeted again.
const renewPause = 2 * time.Second

// Consume implements queue.Handle.
func (q *Queue) Consume(client *queue.Consumer) error {
	c := &consumer{q: q, client: client}
	return q.ask(func(h Leader, turn uint64) error {
		if e, here := h.(*queue.Queue); here {
			return e.Consume(client) // which keeps account of what it has
		}
		a := c.attachment(h)
		q.mu.Lock()
		if q.turn != turn {
			q.mu.Unlock()
			return queue.ErrUnavailable
		}
		// From here on the next leader gets c, too: it may have been attached when the answer is lost.
		q.keep(c)
		c.current.Store(a)
		client.AttachedAs(&a.Consumer)
		q.mu.Unlock()
		err := h.Consume(&a.Consumer)
		if err == nil {
			return nil
		}
		a.end()
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.turn == turn { // nobody else has attached it
			q.forget(client)
		} else if q.ended == nil {
			return nil // the next leader has it, or is about to
		}
		return err
	})
}

// Cancel implements queue.Handle.
func (q *Queue) Cancel(client *queue.Consumer) {
	if e := q.here.Load(); e != nil && client.At(e) {
		if e.Cancel(client); q.here.Load() == e {
			return // else it may be among what the engine has left
		}
	}
	q.mu.Lock()
	for q.turning {
		change := q.changed()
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
	a := c.current.Load() // it may be being attached
	c.mu.Unlock()
	if a != nil {
		a.Lost.Store(client.Lost.Load())
		a.to.Cancel(&a.Consumer)
	}
	if c.client.NoAck { // what came from now on would be lost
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

// awaitArrived waits until everything is here that a former leader has given c, which needs no acknowledgement.
func (c *consumer) awaitArrived() {
	c.mu.Lock()
	before := c.before
	c.mu.Unlock()
	if before != nil {
		<-before
	}
}

// awaitAttached waits until c, which is cancelled, is not being attached.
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
	if e := q.here.Load(); e != nil && client.At(e) {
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

// keep takes note of a consumer, and forget takes it out. mu is held.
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
