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
		return conn.Out.Admit(c)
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

// get is h.Get within the vhost's share. The size of a message is unknown before, so a large one goes
// back until there is room. With noAck it cannot, and the call first waits for any unread output beyond
// what the vhost's consumers can cause.
func (c *Conn) get(h queue.Handle, name string, noAck bool) (_ queue.Piece, remaining int, ok bool, _ error) {
	pool, large := &c.opts.Budget.Output, false
	for {
		for !c.hasOutputRoom() && c.heedsShares() && (large || noAck && pool.Held(c.VHost) > pool.Size()+c.opts.MaxMessageSize) {
			c.Suspend()
			goOn := tasks.Await(time.After(outputPoll), c.interrupt)
			if c.Resume(); !goOn {
				return queue.Piece{}, 0, false, ErrEnding
			}
		}
		p, remaining, ok, err := h.Get(noAck)
		if err != nil {
			return p, 0, false, c.Cluster.QueueError(err, name)
		}
		if large = p.Bytes > c.opts.OutboxBytes; !large || noAck || c.hasOutputRoom() || !c.heedsShares() {
			return p, remaining, ok, nil
		}
		p.Buffer.Done()
		h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Return, Ranges: []queue.Range{{First: p.First, Last: p.First}}})
	}
}
