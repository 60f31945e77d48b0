package frontend

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/tasks"
)

// What clients have not read counts towards their vhost's share of Budget.Output. Above that share,
// the vhost's outboxes take one chunk at a time, and its large messages stay in their queues.

const (
	// outputPoll is the interval at which those that wait notice a larger share.
	outputPoll = 250 * time.Millisecond
	// outputWarning is the least time between two warnings of a node.
	outputWarning = time.Minute
)

// outputLine holds the consumers that wait for their vhost's share, in order.
type outputLine struct {
	polled atomic.Bool // set while the line is not empty; changed under mu

	mu      sync.Mutex
	waiting []*Consumer // each has inLine set
	warned  time.Time
	getting map[string]reservedGets // by vhost; no count is 0
}

type reservedGets struct {
	count int64
	ended tasks.Broadcast
}

func (c *Conn) heedsShares() bool {
	return c.Socket != nil && c.opts.Explicit.Has(upgrade.MemoryShares, c.Metadata())
}

func (c *Conn) hasOutputRoom() bool { return c.opts.Budget.Output.Fits(c.VHost, 0) }

// admit reports whether there is memory for a delivery to from. Otherwise c is woken later.
func (c *Consumer) admit(from *queue.Consumer) bool {
	conn := c.del.c
	switch {
	case conn.hasOutputRoom() || !conn.heedsShares():
		return c.admitToOutbox()
	case from.ExpectsLarge():
		conn.srv.output.add(c)
		return false
	}
	conn.Out.Lock()
	defer conn.Out.UnlockForFlush()
	return conn.Out.AdmitUpTo(transport.ChunkSize, c)
}

func (l *outputLine) add(c *Consumer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.inLine {
		c.inLine, l.waiting = true, append(l.waiting, c)
	}
	if !l.polled.Swap(true) {
		time.AfterFunc(outputPoll, l.poll)
	}
}

// Wake implements transport.Waker, for an outbox that has freed memory.
func (l *outputLine) Wake() {
	if l.polled.Load() {
		l.serve()
	}
}

// serve wakes the consumers that have room, and forgets those that have ended.
func (l *outputLine) serve() {
	var wake []*Consumer
	l.mu.Lock()
	l.waiting = slices.DeleteFunc(l.waiting, func(c *Consumer) bool {
		if c.inLine = !c.unlisted.Load() && !c.del.c.hasOutputRoom(); !c.inLine && !c.unlisted.Load() {
			wake = append(wake, c)
		}
		return !c.inLine
	})
	l.mu.Unlock()
	if len(wake) > 0 {
		go wakeAll(wake) // the caller may be within a delivery, with the locks of a handle
	}
}

func (l *outputLine) poll() {
	l.serve()
	var late *Conn
	l.mu.Lock()
	if l.polled.Store(len(l.waiting) > 0); len(l.waiting) > 0 {
		if time.AfterFunc(outputPoll, l.poll); time.Since(l.warned) >= outputWarning {
			l.warned, late = time.Now(), l.waiting[0].del.c
		}
	}
	l.mu.Unlock()
	if late != nil {
		late.Log.Warn("large messages wait until other clients of the vhost have read theirs",
			"vhost", late.VHost, "unread_bytes", late.opts.Budget.Output.Held(late.VHost))
	}
}

// OutputWaiting returns the number of consumers and gets that wait for their vhost's share.
func (s *Server) OutputWaiting() int {
	s.output.mu.Lock()
	defer s.output.mu.Unlock()
	return len(s.output.waiting) + int(s.opts.Budget.Output.Waiting.Load()+s.opts.Budget.Relayed.Waiting.Load())
}

// pauseGet waits for outputPoll, or for sooner, which may be nil.
func (c *Conn) pauseGet(sooner <-chan struct{}) error {
	c.opts.Budget.Output.Waiting.Add(1)
	defer c.opts.Budget.Output.Waiting.Add(-1)
	c.Suspend()
	defer c.Resume()
	select {
	case <-sooner:
	case <-time.After(outputPoll):
	case <-c.interrupt:
		return ErrEnding
	}
	return nil
}

// get is h.Get within the vhost's share. The size of a message is unknown before, so a large one goes
// back until there is room. With noAck it cannot; see reserveGet.
func (c *Conn) get(h queue.Handle, name string, noAck bool) (_ queue.Piece, remaining int, ok bool, _ error) {
	for {
		p, remaining, ok, err := h.Get(noAck)
		if err != nil {
			return p, 0, false, c.Cluster.QueueError(err, name)
		}
		if p.Bytes <= c.opts.OutboxBytes || noAck || c.hasOutputRoom() || !c.heedsShares() {
			return p, remaining, ok, nil
		}
		p.Buffer.Done()
		h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Return, Ranges: []queue.Range{{First: p.First, Last: p.First}}})
		for !c.hasOutputRoom() {
			if err := c.pauseGet(nil); err != nil {
				return queue.Piece{}, 0, false, err
			}
		}
	}
}

// sizeHint is a queue's answer to queue.QueryLarge.
type sizeHint struct {
	queue uint64
	until time.Duration // by Deliveries.age
	large bool
}

// reserveGet precedes a get with automatic acknowledgement. It reserves room for the largest possible
// message, until endGet. Without such room it waits, unless the queue has only small messages.
func (d *Deliveries) reserveGet(h queue.Handle, name string) (reserved bool, _ error) {
	for c := d.c; c.heedsShares(); {
		ended := c.srv.output.beginGet(c)
		if ended == nil {
			return true, nil
		}
		if k := d.hint; k == nil || k.queue != h.ID() || d.age() >= k.until {
			a, err := queue.Ask(h, nil, queue.Query{Kind: queue.QueryLarge})
			if err != nil {
				return false, c.Cluster.QueueError(err, name)
			}
			d.hint = &sizeHint{h.ID(), d.age() + outputPoll, a.More}
		}
		if !d.hint.large {
			break
		}
		if err := c.pauseGet(ended); err != nil {
			return false, err
		}
	}
	return false, nil
}

// beginGet makes the reservation of reserveGet, or returns a channel that the vhost's next endGet closes.
func (l *outputLine) beginGet(c *Conn) (ended <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.getting[c.VHost]
	if c.opts.Budget.Output.Fits(c.VHost, g.count*c.opts.MaxMessageSize) {
		g.count++
	} else if ended = g.ended.Next(); g.count == 0 {
		return ended
	}
	if l.getting == nil {
		l.getting = make(map[string]reservedGets)
	}
	l.getting[c.VHost] = g
	return ended
}

// endGet ends a reservation, after the outbox has counted the message.
func (l *outputLine) endGet(vhost string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.getting[vhost]
	g.count--
	g.ended.Wake()
	if l.getting[vhost] = g; g.count == 0 {
		delete(l.getting, vhost)
	}
}
