package link

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"

	"github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
)

const (
	// defaultCredit10 stands in for a prefetch count of 0.
	defaultCredit10 = 1000
	// maxMessage10 is the size of the largest message that RabbitMQ can be set to take.
	maxMessage10 = 512 << 20
)

// source10 is a Source over AMQP 1.0. Each accepted message frees one credit.
type source10 struct {
	*conn10
	receiver *amqp.Receiver
	noAck    bool
	// marksFirst means that the broker sets first-acquirer. Others leave it false in all messages.
	marksFirst bool
	drained    context.Context // ends after the last delivery
	drain      context.CancelFunc

	mu        sync.Mutex
	tag       uint64
	unsettled map[uint64]*amqp.Message
	cancelled bool
}

func (c *conn10) Source(ctx context.Context, sub Subscription) (Source, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit10)
	defer cancel()
	var properties map[string]any
	if platform, _ := c.Properties()["platform"].(string); hasLeases(platform) {
		properties = map[string]any{leaseArgument: int32(0)}
	}
	r, err := c.session.NewReceiver(ctx, c.address, &amqp.ReceiverOptions{Credit: -1, MaxMessageSize: maxMessage10, Properties: properties,
		SourceDurability: amqp.DurabilityUnsettledState, RequestedSenderSettleMode: amqp.SenderSettleModeUnsettled.Ptr()})
	if err != nil {
		return nil, explain10(err)
	}
	product, _ := c.Properties()["product"].(string)
	s := &source10{conn10: c, receiver: r, noAck: sub.NoAck, marksFirst: product == "RabbitMQ" || product == "brokerd",
		unsettled: make(map[uint64]*amqp.Message)}
	s.drained, s.drain = context.WithCancel(context.Background())
	return s, r.IssueCredit(uint32(cmp.Or(sub.Prefetch, defaultCredit10)))
}

func (s *source10) Receive(ctx context.Context) (batch []Message, _ error) {
	wait, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(s.drained, stop)()
	delivery, err := s.receiver.Receive(wait, nil)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		delivery, err = s.receiver.Prefetched(), io.EOF
	}
	if delivery == nil {
		return nil, explain10(err)
	}
	for size := 0; delivery != nil; delivery = s.receiver.Prefetched() {
		m, err := s.take(delivery)
		if err != nil {
			return nil, err
		}
		if batch, size = append(batch, m), size+m.size(); size >= batchBytes {
			break
		}
	}
	return batch, nil
}

// take converts a delivery and gives it a tag.
func (s *source10) take(delivery *amqp.Message) (Message, error) {
	var parsed wire10.Message
	encoded, err := withBody(delivery).MarshalBinary()
	if err = cmp.Or(err, wire10.ParseMessage(encoded, &parsed)); err != nil {
		return Message{}, err
	}
	delivery.Data, delivery.Value, delivery.Sequence = nil, nil, nil // it is kept only to be settled
	var r block.Record
	convert.Wrap(nil, encoded, &parsed, &r)
	name := func(annotation string) string {
		b := parsed.Annotations.Lookup(annotation).Bytes()
		return string(b[:min(len(b), 255)])
	}
	h := delivery.Header
	m := Message{Exchange: name("x-exchange"), RoutingKey: name("x-routing-key"), Properties: r.Properties, Envelope: r.Envelope,
		Body: r.Body, Redelivered: h != nil && (h.DeliveryCount > 0 || s.marksFirst && !h.FirstAcquirer)}
	s.mu.Lock()
	s.tag++
	m.Tag, s.unsettled[s.tag] = s.tag, delivery
	s.mu.Unlock()
	if s.noAck {
		err = s.Ack(m.Tag)
	}
	return m, err
}

// withBody restores a body of null, which the library decodes as none.
func withBody(m *amqp.Message) *amqp.Message {
	if m.Data == nil && m.Value == nil && m.Sequence == nil {
		m.Value = amqp.Null{}
	}
	return m
}

func (s *source10) Ack(tags ...uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, tag := range tags {
		if err := s.receiver.AcceptMessage(context.Background(), s.unsettled[tag]); err != nil {
			return explain10(err)
		}
		delete(s.unsettled, tag)
	}
	if s.cancelled {
		return nil
	}
	return s.receiver.IssueCredit(uint32(len(tags)))
}

func (s *source10) Cancel(ctx context.Context) error {
	defer s.drain()
	s.mu.Lock()
	s.cancelled = true
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, closeLimit10)
	defer cancel()
	_ = s.receiver.DrainCredit(ctx, nil) // without an answer, late deliveries go back at the close
	return nil
}

func (s *source10) Backlog(context.Context) (int, error) { return 0, errors.ErrUnsupported }
