package protocolsuite

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// Local drives frontend.Local.
func Local() Driver {
	return Driver{Title: "Direct 0-9-1", Envelope: envelope, Dial: func(n *Node, name string) (Client, error) {
		user, err := n.Broker.Authenticate(name, name, true)
		if err != nil {
			return nil, err
		}
		c := &localClient{answered: make(chan struct{}, 1)}
		if c.conn, err = n.Server.Local(user, "/", "suite", c); err != nil {
			return nil, err
		}
		c.ctx, c.cancel = context.WithTimeout(context.Background(), Patience)
		return c, nil
	}}
}

var envelope = []byte("\xffopaque to the broker")

var persistent = (&wire.Properties{DeliveryMode: 2}).Append(nil)

type localClient struct {
	conn           *frontend.Local
	ctx            context.Context
	cancel         func()
	published, tag uint64
	accepted       atomic.Uint64
	answered       chan struct{}
}

func (c *localClient) Publish(queue string, body []byte, n int) error {
	n, err := c.conn.Publish(slices.Repeat([]frontend.Message{{RoutingKey: queue, Envelope: envelope, Properties: persistent, Body: body}}, n)...)
	for c.published += uint64(n); err == nil && c.accepted.Load() < c.published; {
		select {
		case <-c.answered:
		case <-c.conn.Closed():
			_, err = c.conn.Publish() // for the cause
		case <-c.ctx.Done():
			err = c.ctx.Err()
		}
	}
	return err
}

func (c *localClient) Confirm(first, last uint64, refused []uint64, _ bool) {
	c.accepted.Add(last - first + 1 - uint64(len(refused)))
	select {
	case c.answered <- struct{}{}:
	default:
	}
}

func (c *localClient) Return(uint64, block.Record) {}

func (c *localClient) Consume(queue string, prefetch uint16) error {
	return c.conn.Consume(queue, prefetch, frontend.Subscription{})
}

func (c *localClient) Receive() (Message, error) {
	d, err := c.conn.Receive(c.ctx)
	c.tag = d.Tag
	if len(d.Envelope) > 0 && d.Envelope[0] != envelope[0] { // that of another protocol
		d.Envelope = nil
	}
	return Message{Body: d.Body, Envelope: d.Envelope, Redelivered: d.Redelivered}, err
}

func (c *localClient) Settle(accept bool) error {
	if accept {
		return c.conn.Settle(c.tag, true, queue.Ack)
	}
	return c.conn.Settle(c.tag, true, queue.Drop)
}

func (c *localClient) Close() {
	c.cancel()
	c.conn.Close()
}
