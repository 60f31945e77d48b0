package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

const (
	// defaultCredit10 stands in for a prefetch count of 0.
	defaultCredit10 = 1000
	// drainLimit10 bounds the wait for the answer to a drain, which not every broker gives.
	drainLimit10 = 3 * time.Second
)

// source10 is a Source over AMQP 1.0. Each accepted message frees one credit.
type source10 struct {
	session10
	inbox
	noAck bool
	// marksFirst means that the broker sets first-acquirer. Others leave it false in all messages.
	marksFirst bool
	// While the source is wary, it withholds all credit but 1. See Subscription.Wary.
	wary, fresh bool // fresh: the last message had not been returned before
	withheld    int
	// A source that has begun so withholds more while its messages are large.
	prefetch int // 0 for other sources
	sizes    Gauge

	// The delivery that is arriving. Its id is not set between deliveries.
	delivery wire10.Optional
	settled  bool
	encoded  []byte

	lastTag             uint64
	unsettled           map[uint64]uint32 // delivery ids by tag
	draining, cancelled bool
}

func (c *conn10) Source(ctx context.Context, sub Subscription) (Source, error) {
	from := &wire10.Terminus{Address: c.address, Durable: durable10, DefaultOutcome: wire10.State{Code: wire10.CodeReleased},
		Outcomes: wire10.Symbols("amqp:accepted:list", "amqp:released:list")}
	if sub.Queue != "" {
		from.Address = convert.QueueAddress(sub.Queue)
	}
	var properties wire.Table
	if v, ok := sub.Arguments.Get("x-priority"); ok {
		properties = properties.Set("rabbitmq:priority", wire.Int32(int32(v.Int)))
	}
	if v, ok := sub.Arguments.Get(streamOffset); ok {
		from.Filter = offsetFilter(v)
	}
	if IsBrokerd(c) {
		properties = asRelay(properties)
	}
	product, _ := c.properties.Get("product")
	s := &source10{noAck: sub.NoAck, marksFirst: product.Str == "RabbitMQ" || product.Str == "brokerd", unsettled: make(map[uint64]uint32)}
	c.mu.Lock()
	defer c.mu.Unlock()
	err := s.attach(ctx, c, s, wire10.Attach{Name: sub.Tag, Receiver: true, Source: from, Target: new(wire10.Terminus), Properties: SymbolMap(properties)})
	if err != nil {
		return nil, err
	}
	credit := int(cmp.Or(sub.Prefetch, defaultCredit10))
	if s.wary = sub.Wary && !IsBrokerd(c); s.wary {
		s.prefetch = credit
		credit, s.withheld = 1, credit-1
	}
	if !sub.Idle {
		s.grant(credit)
	}
	return s, nil
}

// offsetFilter returns the filter set that starts a stream at a number, or at a word such as "first".
func offsetFilter(offset wire.Value) wire10.Value {
	const name = "rabbitmq:stream-offset-spec"
	b, start := wire10.Begin(nil)
	b = wire10.AppendSymbol(append(wire10.AppendSymbol(b, name), 0), name) // 0 begins a descriptor
	if offset.IsInteger() {
		b = wire10.AppendUlong(b, uint64(offset.Int))
	} else {
		b = wire10.AppendString(b, offset.Str)
	}
	return wire10.Encoded(wire10.EndMap(b, start))
}

func (s *source10) grant(n int) {
	if !s.draining {
		s.limit += uint32(n)
		s.sendFlow(wire10.Some(0), false)
	}
}

func (s *source10) flowed(f *wire10.Flow) {
	if s.draining && f.Credit == wire10.Some(0) && int32(f.DeliveryCount.N-s.limit) >= 0 {
		s.count = s.limit
	}
}

func (s *source10) frame(f *wire10.Frame) error {
	if f.Code != wire10.CodeTransfer {
		return nil
	}
	t, err := f.Transfer()
	switch s.nextIn++; {
	case err != nil:
		return err
	case len(s.encoded)+len(f.Payload) > maxBody:
		return fmt.Errorf("the broker sent a message of more than %d bytes", maxBody)
	case s.delivery.Set:
		s.encoded, s.settled = append(s.encoded, f.Payload...), s.settled || t.Settled
	case !t.DeliveryID.Set:
		return errors.New("the broker sent a delivery without an id")
	default:
		s.delivery, s.encoded, s.settled = t.DeliveryID, slices.Clip(f.Payload), t.Settled
	}
	switch {
	case t.Aborted:
		s.count++
		s.grant(1)
	case t.More:
		return nil
	default:
		s.count++
		s.lastTag++
		m := message10(s.encoded, s.conn.joinsData(), s.marksFirst)
		if m.Tag = s.lastTag; !s.settled {
			s.unsettled[m.Tag] = s.delivery.N
		}
		s.put(&s.conn.line, &m)
		s.fresh = m.Failures == 0
		s.sizes.Note(&m)
	}
	s.delivery, s.encoded = wire10.Optional{}, nil
	return nil
}

// unreadable are the properties of a message whose sections cannot be told apart. All its bytes
// become the body: refusing it would stop the link for good.
var unreadable = (&wire.Properties{DeliveryMode: 2, Type: "amqp-1.0"}).Append(nil)

// message10 returns an encoded message as a listener of AMQP 1.0 would store it. With join it
// applies convert.JoinData. marksFirst is that of source10.
func message10(encoded []byte, join, marksFirst bool) Message {
	var parsed wire10.Message
	err := wire10.SplitMessage(encoded, &parsed)
	if err == nil && parsed.Body == nil {
		encoded = wire10.AppendNull(wire10.AppendDescriptor(encoded, wire10.SectionValue))
		err = wire10.SplitMessage(encoded, &parsed)
	}
	if err != nil || parsed.Unordered {
		return Message{Properties: unreadable, Body: encoded}
	}
	var r block.Record
	convert.Wrap(nil, encoded, &parsed, &r)
	if join {
		convert.JoinData(encoded, &r) // the sections before the body stay valid
	}
	name := func(annotation string) string {
		b := parsed.Annotations.Lookup(annotation).Bytes()
		return string(b[:min(len(b), block.MaxNameLen)])
	}
	header := parsed.Header.Items()
	_, _, _ = header.Next(), header.Next(), header.Next()
	first, failures := header.Next().Bool(), header.Next().Uint()
	if first {
		failures = 0 // they are from a queue that the message has left
	}
	// The properties lack all headers if one of them has no form in 0-9-1.
	number := func(annotation string) uint64 {
		v := parsed.Annotations.Lookup(annotation)
		return max(v.Uint(), uint64(max(v.Int(), 0)))
	}
	if marksFirst && !first {
		failures = max(failures, number("x-delivery-count"))
	}
	return Message{Offset: number(streamOffset), Exchange: name("x-exchange"), RoutingKey: name("x-routing-key"), Properties: r.Properties, Envelope: r.Envelope,
		Body: r.Body, Failures: uint32(failures), Redelivered: failures > 0 || marksFirst && parsed.Header.Kind() == wire10.List && !first}
}

func (s *source10) ended(error) { s.take(&s.conn.line) }

func (s *source10) Receive(ctx context.Context) ([]Message, error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	err := s.changed.wait(ctx, &c.mu, func() bool { return len(s.arrived) > 0 || s.cancelled || s.err != nil })
	if s.wary && s.lastTag == 0 && Crashed(s.err) {
		return nil, fmt.Errorf("%w over AMQP 1.0: %w", ErrUnreadable, s.err)
	}
	if len(s.arrived) == 0 {
		return nil, cmp.Or(err, s.err, io.EOF)
	}
	batch := s.take(&c.line)
	if !s.noAck {
		return batch, nil
	}
	tags := make([]uint64, len(batch))
	for i := range batch {
		tags[i] = batch[i].Tag
	}
	s.accept(tags)
	return batch, nil
}

func (s *source10) Ack(tags ...uint64) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.accept(tags)
	return s.err
}

// Return uses the outcome modified. After released, a quorum queue without a delivery limit would put
// the messages at its end.
func (s *source10) Return(tags ...uint64) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	for _, tag := range tags {
		if id, ok := s.unsettled[tag]; ok && s.err == nil {
			delete(s.unsettled, tag)
			s.conn.send(s.id, &wire10.Disposition{Receiver: true, First: id, Last: id, Settled: true, State: wire10.State{Code: wire10.CodeModified}})
		}
	}
	return s.err
}

// accept settles deliveries, consecutive ones in one frame.
func (s *source10) accept(tags []uint64) {
	if s.conn.unsentAcks += len(tags); s.conn.unsentAcks > maxUnsentAcks {
		s.close(errNotReading)
	}
	if s.err != nil {
		return
	}
	var run *wire10.Disposition
	for _, tag := range tags {
		id, ok := s.unsettled[tag]
		switch delete(s.unsettled, tag); {
		case !ok:
		case run != nil && id == run.Last+1:
			run.Last = id
		default:
			if run != nil {
				s.conn.send(s.id, run)
			}
			run = &wire10.Disposition{Receiver: true, First: id, Last: id, Settled: true, State: wire10.State{Code: wire10.CodeAccepted}}
		}
	}
	if run != nil {
		s.conn.send(s.id, run)
	}
	s.wary = s.wary && !s.fresh
	free := len(tags)
	if s.prefetch > 0 && !s.wary {
		free += s.withheld
		s.withheld = min(free, s.prefetch-s.sizes.linkWindow(s.prefetch))
		free -= s.withheld
	}
	s.grant(free)
}

func (s *source10) Cancel(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drainLimit10)
	defer cancel()
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.draining = true; s.err == nil && s.credit() > 0 {
		s.sendFlow(wire10.Some(0), true)
	}
	// Without an answer, late deliveries go back at the close.
	_ = s.changed.wait(ctx, &s.conn.mu, func() bool { return s.credit() == 0 || s.err != nil })
	s.cancelled = true
	s.changed.wake()
	return s.err
}

func (s *source10) Backlog(context.Context) (int, error) { return 0, errors.ErrUnsupported }
