package handle

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
)

var _ stream.Caller = (*Queue)(nil)

// SetStream marks the queue as a stream. Its engine is done with a body at the commit, so the
// handle passes on the references that let the body's buffer be reused.
func (q *Queue) SetStream() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stream = true
}

// Call implements stream.Caller. The leader receives the request after the publications that were
// passed to this handle before it.
func (q *Queue) Call(r stream.Request) (stream.Response, error) {
	if !q.stream {
		return stream.Response{}, stream.ErrNoStream
	}
	return stream.Ask(q, r)
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[stream.Refusal](err)
	return ok
}

// resolve finds the offset at which a new consumer of a stream starts. A position such as "next"
// would mean a different offset to each leader, and the consumer would miss what lies between.
func (c *consumer) resolve() error {
	r := c.client.Stream
	if r == nil || r.Join {
		return nil
	}
	start, err := c.q.Call(stream.Request{Op: stream.OpResolve, From: r.From, Name: r.Name})
	c.next = start.Offset
	return err
}

// deliverRead is Deliver for a stream. consumer.mu makes the check of the attachment and the update
// of next one step, so each offset reaches the client through exactly one attachment.
func (a *attachment) deliverRead(pieces []queue.Piece) {
	c := a.of
	c.mu.Lock()
	if a.isCurrent() && !c.gone {
		defer c.mu.Unlock()
		c.next = stream.End(&pieces[len(pieces)-1])
		c.client.Receiver.Deliver(c.client, pieces)
		return
	}
	c.mu.Unlock()
	for i := range pieces {
		pieces[i].Buffer.Done()
		c.client.Receiver.Unreserve(c.client, pieces[i].Count)
	}
	go c.q.Wake(c.client) // the current leader may have been refused this room
}

// ActivityChanged implements queue.ActivityReceiver. A member of a stream's consumer group keeps
// its activity until the next leader reports another, so its client does not notice a failover.
func (a *attachment) ActivityChanged(_ *queue.Consumer, now queue.Activity) {
	if a.Stream == nil {
		a.of.client.RelayActivity()
		return
	}
	c := a.of
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.isCurrent() && !c.gone {
		c.client.SetActivity(now)
	}
}

// fail ends a consumer that its stream cannot serve any further.
func (a *attachment) fail(why error) {
	c, q := a.of, a.of.q
	q.mu.Lock()
	c.mu.Lock()
	tell := a.isCurrent() && !c.cancelled
	if tell {
		c.cancelled, c.gone = true, true
		q.forget(c.client)
	}
	c.mu.Unlock()
	q.mu.Unlock()
	if tell {
		c.client.Fail(why)
		c.client.Receiver.Cancelled(c.client)
	}
}
