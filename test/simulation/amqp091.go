package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// channel is a connection with one channel.
type channel struct {
	*amqp.Channel
	closed chan *amqp.Error
}

func openChannel(s *socket, vhost string) (channel, error) {
	c, err := amqp.Open(s, amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: user}}, Vhost: vhost, Locale: "en_US"})
	if err != nil {
		return channel{}, err
	}
	ch, err := c.Channel()
	if err != nil {
		return channel{}, err
	}
	return channel{ch, ch.NotifyClose(make(chan *amqp.Error, 1))}, nil
}

// failure returns why the channel is closed, or nil if it is open.
func (ch channel) failure() error {
	if !ch.IsClosed() {
		return nil
	}
	return cmp.Or(<-ch.closed, amqp.ErrClosed)
}

func (m message) publishing() amqp.Publishing {
	return amqp.Publishing{MessageId: m.id, Body: m.body(), DeliveryMode: amqp.Persistent, Priority: m.priority, Expiration: m.expiration(), Headers: m.headers()}
}

func (p *publisher) dial091(s *socket) (sender, error) {
	ch, err := openChannel(s, p.lane.source())
	if err != nil {
		return nil, err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, backlogBatch))
	return func(batch []*publish, answer func(int, outcome)) error {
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

func confirmedIf(ok bool) outcome {
	if ok {
		return confirmed
	}
	return refused
}

func (p *publisher) write091(ch channel, batch []*publish) (err error) {
	for _, m := range batch {
		err = cmp.Or(err, ch.Publish(p.lane.entry(), m.key, false, false, m.publishing()))
	}
	return err
}

func (p *publisher) dialTx(s *socket) (sender, error) {
	ch, err := openChannel(s, p.lane.source())
	if err != nil {
		return nil, err
	}
	return func(batch []*publish, answer func(int, outcome)) error {
		end, o := ch.TxCommit, confirmed
		if p.rng.IntN(8) == 0 {
			end, o = ch.TxRollback, rolledBack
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
		return ch, fmt.Errorf("%w: %w", errDeclare, err)
	}
	if s.kind == consumeTx {
		err = ch.Tx()
	}
	return ch, cmp.Or(err, ch.Qos(s.record.prefetch, 0, false))
}

var (
	errDeclare   = errors.New("declare")
	errCancelled = errors.New("the broker has cancelled the consumer")
)

func (s *subscription) receive091() error {
	ch, err := s.openQueue()
	if err != nil {
		return err
	}
	var arguments amqp.Table
	if s.lane.has(stream) {
		arguments = amqp.Table{"x-stream-offset": s.next}
	}
	deliveries, err := ch.Consume(s.queue, "", false, false, false, false, arguments)
	if err != nil {
		return err
	}
	for m := range deliveries {
		s.hold(s.note091(m), func(o outcome) error {
			if err := settle091(m, o); err != nil || s.kind != consumeTx {
				return err
			}
			return ch.TxCommit()
		})
	}
	return cmp.Or(ch.failure(), errCancelled)
}

func (s *subscription) get091() error {
	ch, err := s.openQueue()
	for settled := make(chan error, 1); err == nil; {
		var m amqp.Delivery
		var ok bool
		if m, ok, err = ch.Get(s.queue, false); !ok {
			pause(s.socket.ctx, 300*time.Millisecond)
			continue
		}
		s.hold(s.note091(m), func(o outcome) error { settled <- settle091(m, o); return nil })
		select {
		case err = <-settled:
		case <-s.socket.ctx.Done():
		}
	}
	return err
}

func (s *subscription) note091(m amqp.Delivery) *delivery {
	d := &delivery{marked: m.Redelivered, relayed: m.Headers["x-shovel-redelivered"] == true}
	if hops, _ := m.Headers["x-received-from"].([]any); len(hops) > 0 {
		hop, _ := hops[0].(amqp.Table)
		d.relayed = hop["redelivered"] == true
	}
	d.offset, _ = m.Headers["x-stream-offset"].(int64)
	d.reason, _ = m.Headers["x-last-death-reason"].(string)
	s.note(m.Body, d)
	return d
}

func settle091(m amqp.Delivery, o outcome) error {
	if o == acked {
		return m.Ack(false)
	}
	return m.Reject(o == requeued)
}
