package simulation

import (
	"cmp"
	"fmt"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/test/contract"
)

func openSession(s *socket, vhost string) (*amqp10.Session, error) {
	c, err := amqp10.NewConn(s.ctx, s, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain(user, user), HostName: "vhost:" + vhost})
	if err != nil {
		return nil, inLogin(err)
	}
	return c.NewSession(s.ctx, nil)
}

func (p *publisher) dial10(s *socket) (sender, error) {
	session, err := openSession(s, p.lane.source())
	if err != nil {
		return nil, err
	}
	link, err := session.NewSender(s.ctx, "", nil)
	return func(batch []*contract.Publish, answer func(int, contract.Outcome)) (err error) {
		receipts := make([]amqp10.SendReceipt, len(batch))
		for i, m := range batch {
			if receipts[i], err = link.SendWithReceipt(s.ctx, &amqp10.Message{
				Header: &amqp10.MessageHeader{Durable: !m.Transient, Priority: m.Priority, TTL: m.TTL},
				Properties: &amqp10.MessageProperties{To: new("/exchanges/" + p.lane.entry() + "/" + m.Key),
					ContentType: new(m.Properties[contentType]), CorrelationID: m.Properties[correlationID]},
				Annotations:           amqp10.Annotations{"x-delay": m.Delay.Milliseconds()},
				ApplicationProperties: map[string]any{dedupHeader: m.ID, noteHeader: m.Properties[noteHeader]},
				Data:                  [][]byte{body(m.Message)},
			}, nil); err != nil {
				return err
			}
		}
		for i, r := range receipts {
			state, err := r.Wait(s.ctx)
			if err != nil {
				return err
			}
			_, failed := state.(*amqp10.StateRejected) // as in 0-9-1, an unroutable message is confirmed
			answer(i, confirmedIf(!failed))
		}
		return nil
	}, err
}

func (s *subscription) receive10() error {
	ctx := s.socket.ctx
	session, err := openSession(s.socket, s.vhost)
	if err != nil {
		return err
	}
	options := &amqp10.ReceiverOptions{Credit: int32(s.record.Prefetch)}
	if s.lane.has(stream) {
		options.Filters = []amqp10.LinkFilter{amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, uint64(s.next))}
	}
	link, err := session.NewReceiver(ctx, "/queues/"+s.queue, options)
	if err != nil {
		return err
	}
	for {
		m, err := link.Receive(ctx, nil)
		if err != nil {
			return err
		}
		d := &contract.Delivery{Marked: m.Header != nil && !m.Header.FirstAcquirer && !s.lane.has(stream), Relayed: m.Annotations[shovelMark] == true}
		if hops, _ := m.Annotations["x-received-from"].([]any); len(hops) > 0 {
			hop, _ := hops[0].(map[string]any)
			d.Relayed = hop["redelivered"] == true
		}
		d.Offset, _ = m.Annotations["x-stream-offset"].(int64)
		d.Properties = properties10(m)
		s.note(m.GetData(), d)
		s.hold(d, func(o contract.Outcome) error {
			switch o {
			case contract.Requeued:
				return link.ModifyMessage(ctx, m, &amqp10.ModifyMessageOptions{DeliveryFailed: true, Annotations: amqp10.Annotations{"x-opt-by": s.name}})
			case contract.Rejected:
				return link.RejectMessage(ctx, m, nil)
			}
			return link.AcceptMessage(ctx, m)
		})
	}
}

func properties10(m *amqp10.Message) map[string]string {
	h, p := cmp.Or(m.Header, new(amqp10.MessageHeader)), cmp.Or(m.Properties, new(amqp10.MessageProperties))
	return map[string]string{contentType: *cmp.Or(p.ContentType, new("")), correlationID: text(p.CorrelationID), noteHeader: text(m.ApplicationProperties[noteHeader]),
		priority: fmt.Sprint(h.Priority), persistent: fmt.Sprint(h.Durable)}
}
