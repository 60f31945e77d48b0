package amqp091

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// frame handles a frame on the owning goroutine. It returns a method that may block, which must run
// on the channel's goroutine.
func (ch *channel) frame(f wire.Frame) (wait wire.Method, err error) {
	if ch.state != channelOpen {
		return nil, ch.frameNotOpen(f)
	}
	switch f.Type {
	case wire.FrameBody:
		return nil, ch.body(f.Payload)
	case wire.FrameHeader:
		return nil, ch.header(f.Payload)
	case wire.FrameMethod:
		return ch.dispatch(f.Payload)
	}
	return nil, unexpectedFrame(f) // a heartbeat
}

// methodIDs is the length of the class and method IDs that precede the arguments.
const methodIDs = 4

// dispatch handles a method frame, or returns the decoded method if it may block. Hot-path methods
// are not decoded into structs. Acknowledgements are only recorded, so every other method applies
// them first.
func (ch *channel) dispatch(payload []byte) (wait wire.Method, err error) {
	key, ok := wire.ParseMethodKey(payload)
	if !ok {
		return nil, wire.MalformedFrame(wire.FrameMethod, payload, "unknown_frame")
	}
	if ch.content.expect != expectMethod {
		return nil, ch.misplaced()
	}
	switch key {
	case wire.KeyBasicPublish:
		// A message behind an invalid acknowledgement must not be published.
		if err := ch.del.Apply(); err != nil {
			ch.pub.Failed().Discard(payload[methodIDs:])
			return nil, err
		}
		if err := ch.pub.RouteEncoded(payload[methodIDs:]); err != nil {
			return nil, named(err, key)
		}
		ch.beginContent(key, nil)
		return nil, nil
	case wire.KeyBasicAck:
		tag, multiple, err := wire.ParseAck(payload[methodIDs:])
		if err == nil {
			err = ch.del.Settle(tag, multiple, queue.Ack, key)
		}
		return nil, named(err, key)
	case wire.KeyBasicNack:
		tag, multiple, requeue, err := wire.ParseNack(payload[methodIDs:])
		if err == nil {
			err = ch.del.Settle(tag, multiple, outcome(requeue, queue.Release), key)
		}
		return nil, named(err, key)
	case wire.KeyBasicReject:
		tag, requeue, err := wire.ParseReject(payload[methodIDs:])
		if err == nil {
			err = ch.del.Settle(tag, false, outcome(requeue, queue.Requeue), key)
		}
		return nil, named(err, key)

	case wire.KeyBasicGet, wire.KeyBasicConsume, wire.KeyBasicCancel,
		wire.KeyQueueDeclare, wire.KeyQueueBind, wire.KeyQueueUnbind, wire.KeyQueuePurge, wire.KeyQueueDelete,
		wire.KeyExchangeDeclare, wire.KeyExchangeDelete, wire.KeyExchangeBind, wire.KeyExchangeUnbind,
		wire.KeyTxCommit, wire.KeyTxRollback, wire.KeyChannelClose:
		m, err := parseMethod(payload)
		if err == nil {
			err = ch.del.Apply()
		}
		if err == nil && key == wire.KeyChannelClose && ch.closesAtOnce() {
			ch.conn.ask(ch, false)
			return nil, ch.execute(m)
		}
		return m, err
	}
	m, err := parseMethod(payload)
	if err == nil {
		err = ch.del.Apply()
	}
	if err != nil {
		return nil, err
	}
	if ch.busy.Load() {
		return m, nil // earlier publishes must reach their queues first: the reader serves other channels meanwhile
	}
	if !ch.conn.Out.HasRoom() || ch.pub.ReturnsPending() {
		return m, nil // the answer must wait, and the reader must not
	}
	return nil, named(ch.immediate(m), key)
}

// closesAtOnce reports whether the reader can close the channel without a wait. It has flushed the
// channel then.
func (ch *channel) closesAtOnce() bool {
	if ch.busy.Load() || !ch.shared.StopsAtOnce() {
		return false
	}
	ch.flush(true)
	return ch.failure.Load() == nil && !ch.conn.Interrupted() && ch.conn.Out.HasRoom() && !ch.pub.ReturnsPending()
}

// immediate handles the methods outside the hot path that never wait.
func (ch *channel) immediate(m wire.Method) error {
	switch m := m.(type) {
	case *wire.BasicQos:
		return ch.basicQos(m)
	case *wire.BasicRecover:
		return ch.basicRecover(m.Requeue, true)
	case *wire.BasicRecoverAsync:
		return ch.basicRecover(m.Requeue, false)
	case *wire.BasicCancelOk:
		return nil // some clients answer the server's basic.cancel
	case *wire.ConfirmSelect:
		return ch.confirmSelect(m)
	case *wire.TxSelect:
		return ch.txSelect()
	case *wire.ChannelFlow:
		return ch.channelFlow(m)
	case *wire.AccessRequest:
		ch.send(&wire.AccessRequestOk{Ticket: 1})
		return nil
	case *wire.ChannelOpen:
		return wire.Errorf(wire.ChannelError, "second 'channel.open' seen")
	}
	unimplemented := wire.Errorf(wire.CommandInvalid, "unimplemented method").WithMethod(m.Key())
	if m.Key().HasContent() {
		ch.beginContent(m.Key(), unimplemented)
		return nil
	}
	return unimplemented
}

// execute runs a method on the channel's goroutine.
func (ch *channel) execute(m wire.Method) error {
	switch m := m.(type) {
	case *wire.BasicGet:
		return ch.basicGet(m)
	case *wire.BasicConsume:
		return ch.basicConsume(m)
	case *wire.BasicCancel:
		ch.del.Cancel(m.ConsumerTag)
		ch.reply(m.NoWait, &wire.BasicCancelOk{ConsumerTag: m.ConsumerTag})
		return nil
	case *wire.QueueDeclare:
		return ch.queueDeclare(m)
	case *wire.QueueBind:
		return ch.queueBind(m)
	case *wire.QueueUnbind:
		return ch.queueUnbind(m)
	case *wire.QueuePurge:
		return ch.queuePurge(m)
	case *wire.QueueDelete:
		return ch.queueDelete(m)
	case *wire.ExchangeDeclare:
		return ch.exchangeDeclare(m)
	case *wire.ExchangeDelete:
		return ch.exchangeDelete(m)
	case *wire.ExchangeBind:
		return ch.exchangeBind(m)
	case *wire.ExchangeUnbind:
		return ch.exchangeUnbind(m)
	case *wire.TxCommit:
		return ch.txCommit()
	case *wire.TxRollback:
		return ch.txRollback()
	case *wire.ChannelClose:
		ch.end()
		ch.closed()
		ch.answer(&wire.ChannelCloseOk{})
		return nil
	}
	return ch.immediate(m)
}

// frameNotOpen handles a frame of a channel that is not open, or that the server has closed and the
// client not yet.
func (ch *channel) frameNotOpen(f wire.Frame) error {
	var key wire.MethodKey
	if f.Type == wire.FrameMethod {
		var ok bool
		if key, ok = wire.ParseMethodKey(f.Payload); !ok {
			return wire.MalformedFrame(wire.FrameMethod, f.Payload, "unknown_frame")
		}
	} else if f.Type == wire.FrameHeartbeat {
		return unexpectedFrame(f)
	}
	if ch.state == channelClosing {
		switch key {
		case wire.KeyBasicPublish:
			ch.failed.Discard(f.Payload[methodIDs:])
		case wire.KeyChannelOpen:
			return wire.Errorf(wire.ChannelError, "second 'channel.open' seen").WithMethod(key)
		case wire.KeyChannelClose:
			ch.send(&wire.ChannelCloseOk{})
		case wire.KeyChannelCloseOk:
			ch.closed()
			ch.conn.ask(ch, false)
		}
		return nil // the client sent it before it saw channel.close
	}
	if n := ch.conn.Channels(); n >= int(ch.conn.ChannelMax) {
		return wire.Errorf(wire.NotAllowed, "number of channels opened (%d) has reached the negotiated channel_max (%d)",
			n, ch.conn.ChannelMax)
	}
	if f.Type != wire.FrameMethod {
		return ch.misplaced()
	}
	if key != wire.KeyChannelOpen {
		if _, err := parseMethod(f.Payload); err != nil {
			return err
		}
		return wire.Errorf(wire.ChannelError, "expected 'channel.open'").WithMethod(key)
	}
	return named(ch.open(), key)
}

// outcome returns how if the message is to be requeued. Queues with retries count basic.reject as a
// failed delivery, but not basic.nack (docs/behaviour.md 11.19).
func outcome(requeue bool, how queue.Outcome) queue.Outcome {
	if requeue {
		return how
	}
	return queue.Drop
}
