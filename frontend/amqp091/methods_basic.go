package amqp091

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

func (ch *channel) basicQos(m *wire.BasicQos) error {
	if m.PrefetchSize != 0 {
		return wire.Errorf(wire.NotImplemented, "prefetch_size!=0 (%d)", m.PrefetchSize)
	}
	ch.del.SetPrefetch(m.PrefetchCount, m.Global, func() { ch.conn.prepare(ch.id, &wire.BasicQosOk{}) })
	ch.conn.Out.Flush(true)
	return nil
}

func (ch *channel) basicGet(m *wire.BasicGet) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	ok, err := ch.del.Get(name, m.NoAck, ch.sendGot)
	if err == nil && !ok {
		ch.answer(&wire.BasicGetEmpty{})
	}
	return err
}

func (ch *channel) basicConsume(m *wire.BasicConsume) error {
	if err := ch.del.CheckRoom(); err != nil {
		return err
	}
	defer ch.conn.Out.Flush(true) // for Started
	s := frontend.Subscription{Tag: m.ConsumerTag, NoAck: m.NoAck, Exclusive: m.Exclusive, Arguments: m.Arguments,
		Silent: m.NoWait, Patient: !ch.conn.caps.consumerCancelNotify}
	if m.Queue == frontend.ReplyQueue {
		return ch.del.ConsumeReplies(s)
	}
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	return ch.del.Consume(name, s)
}

func (ch *channel) basicRecover(requeue, reply bool) error {
	if !requeue {
		return wire.Errorf(wire.NotImplemented, "requeue=false")
	}
	if reply {
		// Before any of the messages is delivered again.
		ch.send(&wire.BasicRecoverOk{})
	}
	ch.del.Recover(queue.Release)
	return nil
}
