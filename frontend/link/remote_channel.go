package link

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/tasks"
)

// maxBody is the largest body that RabbitMQ or brokerd can be configured to accept.
const maxBody = 512 << 20

var errCancelled = errors.New("the broker cancelled the consumer: its queue is deleted or unavailable")

// channel is a channel of a remoteConn, whose mutex guards it. With a consumer it is a Source.
type channel struct {
	conn    *remoteConn
	id      uint16
	changed condition
	err     error // why it has ended; it keeps its id until the broker agrees
	answer  wire.Method

	// The message that is arriving.
	expected byte // type of its next frame; 0 between messages
	arriving Message
	bodySize uint64

	sink *remoteSink // nil unless it publishes

	inbox
	subscription Subscription
	lastTag      uint64
	cancelled    bool
	acks         acks
	probe        *probe // nil unless the consumer is one
}

// call sends m and waits for the answer. If ctx ends first it closes the channel, because a late
// answer would be taken for that of the next call.
func (ch *channel) call(ctx context.Context, m wire.Method) (wire.Method, error) {
	if ch.err != nil {
		return nil, ch.err
	}
	ch.answer = nil
	ch.conn.send(ch.id, m)
	err := ch.conn.awaitAnswer(ctx, &ch.changed, func() bool { return ch.answer != nil || ch.err != nil })
	if ch.answer != nil {
		// exchange.unbind is the one method whose answer does not have the next number.
		if ch.answer.Key() == m.Key()+1 || m.Key() == wire.KeyExchangeUnbind {
			return ch.answer, nil
		}
		err = fmt.Errorf("the broker answered %s with %s", m.Key(), ch.answer.Key())
	}
	ch.close(err)
	return nil, ch.err
}

// close ends the channel from this side. It does not wait.
func (ch *channel) close(why error) {
	if ch.err == nil {
		ch.conn.send(ch.id, &wire.ChannelClose{ReplyCode: wire.ReplySuccess, ReplyText: "Goodbye"})
		ch.end(why)
	}
}

func (ch *channel) end(why error) {
	ch.changed.wake()
	if ch.err != nil {
		return
	}
	if ch.probe != nil && ch.probe.window == 1 && Crashed(why) {
		why = fmt.Errorf("%w over AMQP 0-9-1: %w", ErrUnreadable, why)
	}
	ch.err = why
	ch.take(&ch.conn.line)
	switch _, refused := errors.AsType[*wire.Error](why); {
	case ch.sink == nil:
	case refused && !ch.conn.closing:
		ch.sink.restart(why)
	default:
		ch.sink.end(why)
	}
}

// handle takes a frame. An error ends the connection.
func (ch *channel) handle(f wire.Frame) (err error) {
	m := &ch.arriving
	switch {
	case f.Type != cmp.Or(ch.expected, wire.FrameMethod):
		return fmt.Errorf("the broker sent an unexpected frame of type %d", f.Type)
	case f.Type == wire.FrameMethod:
		return ch.handleMethod(f.Payload)
	case f.Type == wire.FrameHeader:
		_, _, ch.bodySize, m.Properties, err = wire.ParseContentHeader(slices.Clip(f.Payload))
		ch.expected = wire.FrameBody
	case m.Body == nil:
		m.Body = slices.Clip(f.Payload)
	default:
		if cap(m.Body)-len(m.Body) < len(f.Payload) { // trust the announced size only step by step
			m.Body = slices.Grow(m.Body, min(int(ch.bodySize)-len(m.Body), 7*len(m.Body)))
		}
		m.Body = append(m.Body, f.Payload...)
	}
	switch got := uint64(len(m.Body)); {
	case ch.bodySize > maxBody || got > ch.bodySize:
		return fmt.Errorf("the broker sent a body that is larger than announced, or than %d bytes", maxBody)
	case err != nil || got < ch.bodySize:
		return err
	case ch.err != nil:
	case ch.sink != nil:
		ch.sink.returned(m)
	default:
		ch.put(&ch.conn.line, m)
		if ch.probe != nil {
			ch.probe.note(m, &ch.subscription)
		}
		ch.changed.wake()
	}
	ch.expected, m.Properties, m.Body = 0, nil, nil
	return nil
}

func (ch *channel) handleMethod(payload []byte) error {
	if key, _ := wire.ParseMethodKey(payload); key == wire.KeyBasicDeliver {
		d, err := wire.ParseDeliver(payload[4:])
		if ch.lastTag++; err == nil && d.DeliveryTag != ch.lastTag { // acks would remember every tag after a gap
			return fmt.Errorf("the broker sent delivery tag %d instead of %d", d.DeliveryTag, ch.lastTag)
		}
		ch.arriving = Message{Exchange: intern(ch.arriving.Exchange, d.Exchange), RoutingKey: intern(ch.arriving.RoutingKey, d.RoutingKey),
			Tag: d.DeliveryTag, Redelivered: d.Redelivered}
		ch.expected = wire.FrameHeader
		return err
	}
	m, err := wire.ParseMethod(payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.BasicAck:
		ch.confirm(m.DeliveryTag, m.Multiple, nil)
	case *wire.BasicNack:
		ch.confirm(m.DeliveryTag, m.Multiple, ErrNacked)
	case *wire.BasicReturn:
		ch.arriving, ch.expected = Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey}, wire.FrameHeader
	case *wire.BasicGetOk:
		if ch.lastTag++; m.DeliveryTag != ch.lastTag {
			return fmt.Errorf("the broker sent delivery tag %d instead of %d", m.DeliveryTag, ch.lastTag)
		}
		ch.arriving, ch.expected = Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Tag: m.DeliveryTag, Redelivered: m.Redelivered}, wire.FrameHeader
	case *wire.BasicCancel:
		ch.close(errCancelled)
	case *wire.ChannelClose:
		ch.conn.send(ch.id, &wire.ChannelCloseOk{})
		delete(ch.conn.channels, ch.id)
		ch.end(&wire.Error{Code: m.ReplyCode, Text: m.ReplyText})
	case *wire.ChannelCloseOk:
		delete(ch.conn.channels, ch.id)
		ch.end(errClosed)
	default:
		if _, widened := m.(*wire.BasicQosOk); widened && ch.lastTag > 0 { // nobody waits for it
			break
		}
		ch.answer = m
		ch.changed.wake()
	}
	return nil
}

func (ch *channel) confirm(tag uint64, multiple bool, err error) {
	switch {
	case ch.sink == nil || ch.err != nil:
	case multiple:
		ch.sink.answer(0, tag, err)
	default:
		ch.sink.answer(tag, tag, err)
	}
}

func (c *remoteConn) Source(ctx context.Context, s Subscription) (Source, error) {
	s.Tag = cmp.Or(s.Tag, "link-"+rand.Text()[:8])
	if IsBrokerd(c) {
		s.Arguments = asRelay(s.Arguments)
	}
	ch := &channel{subscription: s}
	window := &wire.BasicQos{PrefetchCount: s.Prefetch}
	consume := &wire.BasicConsume{Queue: s.Queue, ConsumerTag: s.Tag, NoAck: s.NoAck, Exclusive: s.Exclusive, Arguments: s.Arguments}
	setup := []wire.Method{window, consume}
	if c.needsProbe(ctx, &s) {
		ch.probe, consume.ConsumerTag = &probe{tag: probeTag, window: 1}, probeTag
		setup = []wire.Method{&wire.BasicQos{PrefetchCount: 1}, consume}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.open(ctx, ch, setup...); err != nil {
		return nil, err
	}
	return ch, nil
}

func (ch *channel) Receive(ctx context.Context) ([]Message, error) {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	err := ch.changed.wait(ctx, &ch.conn.mu, func() bool { return len(ch.arrived) > 0 || ch.cancelled || ch.err != nil })
	if len(ch.arrived) > 0 {
		return ch.take(&ch.conn.line), nil
	}
	return nil, cmp.Or(err, ch.err, io.EOF)
}

func (ch *channel) Ack(tags ...uint64) error {
	c := ch.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unsentAcks += len(tags); c.unsentAcks > maxUnsentAcks {
		ch.close(errNotReading)
	}
	if ch.err == nil && ch.probe != nil && ch.probe.fresh {
		ch.widen()
	}
	if ch.err == nil {
		ch.acks.merge(tags, func(tag uint64, multiple bool) { c.out = wire.AppendAck(c.out, ch.id, tag, multiple) })
		tasks.Signal(c.queued)
	}
	return ch.err
}

func (ch *channel) Return(tags ...uint64) error {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	for i := 0; i < len(tags) && ch.err == nil; i++ {
		ch.conn.send(ch.id, &wire.BasicNack{DeliveryTag: tags[i], Requeue: true})
	}
	return ch.err
}

func (ch *channel) Cancel(ctx context.Context) error {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	tag := ch.subscription.Tag
	if ch.probe != nil {
		tag, ch.probe = ch.probe.tag, nil
	}
	_, err := ch.call(ctx, &wire.BasicCancel{ConsumerTag: tag})
	ch.cancelled = true
	ch.changed.wake()
	return err
}

func (ch *channel) Backlog(ctx context.Context) (int, error) {
	return backlog(ctx, ch.conn, ch.subscription.Queue)
}

func (ch *channel) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	c := ch.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	ch.close(errClosed)
	// Without an answer, messages may be delivered again, which is all that an error could say.
	_ = ch.changed.wait(ctx, &c.mu, func() bool { return c.channels[ch.id] != ch })
}

// remoteSink is a Sink. A broker refuses a message by closing the channel, so the sink then reports
// all unconfirmed messages as refused and opens another.
type remoteSink struct {
	ledger
	conn   *remoteConn
	ch     *channel // guarded by conn.mu, like closed
	closed bool
}

func (c *remoteConn) Sink(ctx context.Context) (Sink, error) {
	s := &remoteSink{conn: c}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// prepare waits for room in the socket and an open channel. conn.mu is held.
func (s *remoteSink) prepare(ctx context.Context) error {
	c := s.conn
	err := c.room.wait(ctx, &c.mu, func() bool { return len(c.out) <= maxUnsent || c.closing || s.closed })
	switch {
	case err != nil || s.closed:
		return cmp.Or(err, errClosed)
	case s.ch != nil && s.ch.err == nil:
		return nil
	}
	ch := &channel{sink: s}
	if err := c.open(ctx, ch, &wire.ConfirmSelect{}); err != nil {
		return err
	}
	if s.ch = ch; s.closed {
		ch.close(errClosed)
	}
	return ch.err
}

func (s *remoteSink) Publish(ctx context.Context, messages []Message) error {
	const headerFields = 12 // class, weight and body size
	limit := int(s.conn.frameMax) - wire.FrameOverhead - headerFields
	n := slices.IndexFunc(messages, func(m Message) bool { return len(m.Properties) > limit })
	if n < 0 {
		return s.send(ctx, messages)
	}
	if err := s.send(ctx, messages[:n]); err != nil {
		return err
	}
	return s.refuse(ctx, len(messages)-n, fmt.Errorf("properties of %d bytes exceed the destination's frame_max of %d",
		len(messages[n].Properties), s.conn.frameMax))
}

func (s *remoteSink) send(ctx context.Context, messages []Message) error {
	messages = slices.Clone(messages)
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.prepare(ctx); err != nil {
		return err
	}
	for i := range messages {
		m := &messages[i]
		if m.Queue != "" {
			m.Exchange, m.RoutingKey = "", m.Queue
		}
		c.out = wire.AppendPublish(c.out, s.ch.id, m.Exchange, m.RoutingKey, true)
		c.out = wire.AppendContentHeader(c.out, s.ch.id, wire.ClassBasic, uint64(len(m.Body)), m.Properties)
		c.out = wire.AppendBody(c.out, s.ch.id, m.Body, c.frameMax)
	}
	s.add(messages)
	tasks.Signal(c.queued)
	return nil
}

func (s *remoteSink) Blocked() string {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.conn.blocked
}

func (s *remoteSink) Close() {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.closed = true
	s.ch.close(errClosed)
	s.end(errClosed)
}
