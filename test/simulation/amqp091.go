package simulation

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/contract"
)

// channel is a connection with one channel.
type channel struct {
	*amqp.Channel
	connection *amqp.Connection
	closed     chan *amqp.Error
}

func openChannel(s *socket, vhost string) (channel, error) {
	c, err := amqp.Open(s, amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: user}}, Vhost: vhost, Locale: "en_US"})
	if err != nil {
		return channel{}, inLogin(err)
	}
	ch, err := c.Channel()
	if err != nil {
		return channel{}, err
	}
	return channel{ch, c, ch.NotifyClose(make(chan *amqp.Error, 1))}, nil
}

// failure returns why the channel is closed, or nil if it is open.
func (ch channel) failure() error {
	if !ch.IsClosed() {
		return nil
	}
	return cmp.Or(<-ch.closed, amqp.ErrClosed)
}

func publishing(m contract.Message) amqp.Publishing {
	return amqp.Publishing{MessageId: m.ID, Body: body(m), DeliveryMode: given(!m.Transient, amqp.Persistent),
		ContentType: m.Properties[contentType], CorrelationId: m.Properties[correlationID], Priority: m.Priority, Expiration: expiration(m), Headers: headers(m)}
}

func (p *publisher) dial091(s *socket) (sender, error) {
	ch, err := openChannel(s, p.lane.source())
	if err != nil {
		return nil, err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, backlogBatch))
	return func(batch []*contract.Publish, answer func(int, contract.Outcome)) error {
		if err := p.write091(ch, batch); err != nil {
			return err
		}
		for i := range batch {
			c, ok := <-confirms
			if !ok {
				return ch.failure()
			}
			answer(i, confirmedIf(c.Ack))
		}
		return nil
	}, ch.Confirm(false)
}

func confirmedIf(ok bool) contract.Outcome {
	if ok {
		return contract.Confirmed
	}
	return contract.Refused
}

func (p *publisher) write091(ch channel, batch []*contract.Publish) (err error) {
	for _, m := range batch {
		err = cmp.Or(err, ch.Publish(p.lane.entry(), m.Key, false, false, publishing(m.Message)))
	}
	return err
}

func (p *publisher) dialTx(s *socket) (sender, error) {
	ch, err := openChannel(s, p.lane.source())
	if err != nil {
		return nil, err
	}
	return func(batch []*contract.Publish, answer func(int, contract.Outcome)) error {
		end, o := ch.TxCommit, contract.Confirmed
		if p.rng.IntN(8) == 0 {
			end, o = ch.TxRollback, contract.RolledBack
		}
		if err := cmp.Or(p.write091(ch, batch), end()); err != nil {
			return err
		}
		for i := range batch {
			answer(i, o)
		}
		return nil
	}, ch.Tx()
}

// openQueue starts as frameworks do, with a declare.
func (s *subscription) openQueue() (channel, error) {
	ch, err := openChannel(s.socket, s.vhost)
	if err != nil {
		return ch, err
	}
	if _, err := ch.QueueDeclarePassive(s.queue, true, false, false, false, nil); err != nil {
		return ch, fmt.Errorf("%w: %w", contract.ErrDeclare, err)
	}
	if s.kind == consumeTx {
		err = ch.Tx()
	}
	if s.kind == consumeAuto {
		return ch, nil
	}
	return ch, cmp.Or(err, ch.Qos(s.record.Prefetch, 0, false))
}

func (s *subscription) receive091() error {
	ch, err := s.openQueue()
	if err != nil {
		return err
	}
	var arguments amqp.Table
	if s.watched.Type == contract.Stream {
		arguments = amqp.Table{"x-stream-offset": s.next}
	}
	deliveries, err := ch.Consume(s.queue, "", false, false, false, false, arguments)
	if err != nil {
		return err
	}
	for m := range deliveries {
		s.hold(s.note091(m), func(o contract.Outcome) error {
			if err := s.settle091(m, o, s.lane.told.has(multipleAcks)); err != nil || s.kind != consumeTx {
				return err
			}
			return ch.TxCommit()
		})
	}
	return cmp.Or(ch.failure(), contract.ErrCancelled)
}

// autoTime is how long a consumer without acknowledgements stays at most.
const autoTime = 6 * time.Second

// receiveAuto cancels its consumer before it leaves, so that it misses no message.
func (s *subscription) receiveAuto() error {
	ch, err := s.openQueue()
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(s.queue, s.id, s.lane.told.has(consumeAuto), false, false, false, nil)
	if err != nil {
		return err
	}
	leave := time.AfterFunc(upTo(s.rng, autoTime), func() {
		if s.faulty.Err() == nil {
			_ = ch.Cancel(s.id, false) // a failure closes the channel
		}
	})
	for m := range deliveries {
		d := s.note091(m)
		s.Locked(func() { d.To, d.Outcome = d.From, contract.Acked })
	}
	if leave.Stop() {
		return cmp.Or(ch.failure(), contract.ErrCancelled)
	}
	return cmp.Or(ch.failure(), errLeft)
}

func (s *subscription) get091() error {
	ch, err := s.openQueue()
	for settled := make(chan error, 1); err == nil; {
		var m amqp.Delivery
		var ok bool
		if m, ok, err = ch.Get(s.queue, false); err != nil {
			return err
		} else if !ok {
			pause(s.socket.ctx, 300*time.Millisecond)
			continue
		}
		s.hold(s.note091(m), func(o contract.Outcome) error { settled <- s.settle091(m, o, false); return nil })
		select {
		case err = <-settled:
		case closed := <-ch.closed:
			return cmp.Or(closed, amqp.ErrClosed)
		case <-s.socket.ctx.Done():
		}
	}
	return err
}

func (s *subscription) note091(m amqp.Delivery) *contract.Delivery {
	d := &contract.Delivery{Marked: m.Redelivered, Relayed: m.Headers[shovelMark] == true}
	if hops, _ := m.Headers["x-received-from"].([]any); len(hops) > 0 {
		hop, _ := hops[0].(amqp.Table)
		d.Relayed = hop["redelivered"] == true
	}
	d.Offset, _ = m.Headers["x-stream-offset"].(int64)
	d.Failures, _ = strconv.Atoi(fmt.Sprint(m.Headers["x-delivery-count"])) // 0 without one
	d.Reason, _ = m.Headers["x-last-death-reason"].(string)
	d.Properties = map[string]string{contentType: m.ContentType, noteHeader: text(m.Headers[noteHeader]),
		priority: fmt.Sprint(m.Priority), persistent: fmt.Sprint(m.DeliveryMode == amqp.Persistent)}
	d.Properties[correlationID] = s.correlation(m.CorrelationId, text(m.Headers[correlationHeader]))
	s.note(m.Body, d)
	return d
}

func (s *subscription) settle091(m amqp.Delivery, o contract.Outcome, multiple bool) error {
	if o == contract.Acked {
		return m.Ack(multiple)
	}
	if s.lane.has(defaultLimit) { // a reject counts for that limit in plain brokerd too
		return m.Nack(false, o == contract.Requeued)
	}
	return m.Reject(o == contract.Requeued)
}
