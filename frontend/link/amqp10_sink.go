package link

import (
	"cmp"
	"context"
	"fmt"

	"github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
)

// maxUnsettled10 bounds the messages of a sink that await their outcomes.
const maxUnsettled10 = 1024

// sink10 is a Sink over AMQP 1.0. It sends all messages to one address.
type sink10 struct {
	*conn10
	sender *amqp.Sender
	sent   chan sent10 // in publish order
}

// sent10 has the receipt of a message, or why it could not be sent.
type sent10 struct {
	receipt amqp.SendReceipt
	refusal error
}

func (c *conn10) Sink(ctx context.Context) (Sink, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit10)
	defer cancel()
	sender, err := c.session.NewSender(ctx, c.address, &amqp.SenderOptions{
		TargetDurability: amqp.DurabilityUnsettledState, SettlementMode: amqp.SenderSettleModeUnsettled.Ptr()})
	if err != nil {
		return nil, explain10(err)
	}
	return &sink10{conn10: c, sender: sender, sent: make(chan sent10, maxUnsettled10)}, nil
}

// Publish reports a message that cannot be sent as refused. An error would return it to the source
// again and again, until a delivery limit drops it.
func (s *sink10) Publish(ctx context.Context, messages []Message) error {
	for _, m := range messages {
		encoded := convert.AppendAMQP10(nil, &block.Record{Exchange: []byte(m.Exchange), RoutingKey: []byte(m.RoutingKey),
			Properties: m.Properties, Envelope: m.Envelope, Body: m.Body})
		var decoded amqp.Message
		var result sent10
		err := decoded.UnmarshalBinary(encoded)
		if err == nil {
			result.receipt, err = s.sender.SendWithReceipt(ctx, withBody(&decoded), nil)
		}
		switch err.(type) {
		case nil:
		case *amqp.LinkError, *amqp.SessionError, *amqp.ConnError:
			return explain10(err)
		default:
			result.refusal = fmt.Errorf("the message cannot be sent: %w", explain10(err))
		}
		select {
		case s.sent <- result:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return context.Cause(ctx)
}

func (s *sink10) Confirms(ctx context.Context) ([]Confirm, error) {
	var oldest sent10
	select {
	case oldest = <-s.sent:
	case <-s.Done():
		return nil, cmp.Or(explain10(s.Err()), errClosed)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if oldest.refusal != nil {
		return []Confirm{{1, oldest.refusal}}, nil
	}
	state, err := oldest.receipt.Wait(ctx)
	outcome := ErrNacked
	switch state := state.(type) {
	case *amqp.StateAccepted:
		outcome = nil
	case *amqp.StateReleased:
		outcome = ErrUnroutable
	case *amqp.StateRejected:
		if state.Error != nil {
			outcome = fmt.Errorf("the destination refuses the message: %w", explain10(state.Error))
		}
	}
	return []Confirm{{1, outcome}}, explain10(err)
}

// Blocked has no reason to report: a broker of AMQP 1.0 only withholds credit.
func (s *sink10) Blocked() string { return "" }
