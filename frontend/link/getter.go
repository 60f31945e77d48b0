package link

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Getter takes messages with basic.get. It is no consumer, so its end deletes no auto-delete queue.
// Receive and Cancel of its Source must not be called.
type Getter interface {
	Source
	// Get takes the first message, which the caller must acknowledge. ok is false for an empty queue.
	// An error, including that of ctx, ends a remote Getter.
	Get(ctx context.Context) (m Message, ok bool, err error)
}

// OpenGetter opens a channel for one queue. It does not work over AMQP 1.0.
func OpenGetter(ctx context.Context, conn Conn, queue string) (Getter, error) {
	switch c := conn.(type) {
	case *localConn:
		e, err := c.newEnd()
		if err != nil {
			return nil, err
		}
		e.subscription.Queue = queue
		return e, nil
	case *remoteConn:
		ch := &channel{subscription: Subscription{Queue: queue}}
		c.mu.Lock()
		defer c.mu.Unlock()
		if err := c.open(ctx, ch); err != nil {
			return nil, err
		}
		return ch, nil
	}
	return nil, errors.ErrUnsupported
}

func (e *localEnd) Get(context.Context) (Message, bool, error) {
	d, ok, err := e.local.Get(e.subscription.Queue)
	return Message{Exchange: string(d.Exchange), RoutingKey: string(d.RoutingKey), Properties: d.Properties, Envelope: d.Envelope,
		Body: d.Body, Tag: d.Tag, Redelivered: d.Redelivered, Failures: d.Failures}, ok, err
}

func (ch *channel) Get(ctx context.Context) (Message, bool, error) {
	c := ch.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if ch.answer = nil; ch.err == nil {
		c.send(ch.id, &wire.BasicGet{Queue: ch.subscription.Queue})
	}
	if err := c.awaitAnswer(ctx, &ch.changed, func() bool { return len(ch.arrived) > 0 || ch.answer != nil || ch.err != nil }); err != nil {
		ch.close(err)
	}
	if len(ch.arrived) == 0 {
		return Message{}, false, ch.err
	}
	return ch.take(&c.line)[0], true, nil
}

// failuresIn returns the x-delivery-count of a message from another broker. That of a first delivery
// is its publisher's.
func failuresIn(m *Message) uint32 {
	if !m.Redelivered {
		return 0
	}
	p, _ := wire.ParseProperties(m.Properties) // the sink refuses malformed ones
	count, _ := p.Headers.Get("x-delivery-count")
	return uint32(max(count.Int, 0))
}
