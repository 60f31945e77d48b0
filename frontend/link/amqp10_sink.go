package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/internal/tasks"
)

// transferOverhead bounds the bytes of a transfer frame that are not its payload.
const transferOverhead = 64

// sink10 is a Sink over AMQP 1.0. It sends all messages to one address.
type sink10 struct {
	session10
	ledger
	sent    uint64 // messages, guarded like the session; the last has the delivery id sent-1
	partial bool   // the last is not complete
	head    []byte // reused by Publish
}

func (c *conn10) Sink(ctx context.Context) (Sink, error) { return c.sinkAt(ctx, c.address) }

// SinkAt is Conn.Sink for an address other than DialOptions.Address10. Only AMQP 1.0 has addresses.
func SinkAt(ctx context.Context, conn Conn, address string) (Sink, error) {
	if c, ok := conn.(*conn10); ok {
		return c.sinkAt(ctx, address)
	}
	return conn.Sink(ctx)
}

func (c *conn10) sinkAt(ctx context.Context, address string) (Sink, error) {
	s := new(sink10)
	c.mu.Lock()
	defer c.mu.Unlock()
	err := s.attach(ctx, c, s, wire10.Attach{Source: new(wire10.Terminus), Target: &wire10.Terminus{Address: address, Durable: durable10}})
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (s *sink10) Publish(ctx context.Context, messages []Message) error {
	for i := range messages {
		m := &messages[i]
		var rest convert.Rest
		s.head, rest = convert.AppendDelivery(s.head[:0], &block.Record{Exchange: []byte(m.Exchange), RoutingKey: []byte(m.RoutingKey),
			Properties: m.Properties, Envelope: m.Envelope, Body: m.Body}, nil)
		size := len(s.head) + len(rest.Body) + len(rest.Foot)
		if most := s.attached.MaxMessageSize; most > 0 && uint64(size) > most {
			return s.refuse(ctx, len(messages)-i, fmt.Errorf("a message of %d bytes exceeds the destination's limit of %d", size, most))
		}
		s.add(messages[i : i+1])
		if err := s.transfer(ctx, [3][]byte{s.head, rest.Body, rest.Foot}, size); err != nil {
			return err
		}
	}
	return nil
}

// transfer sends the parts of one message, in as many frames as they need.
func (s *sink10) transfer(ctx context.Context, parts [3][]byte, size int) error {
	c, ss := s.conn, &s.session10
	c.mu.Lock()
	defer c.mu.Unlock()
	var tag [8]byte
	t := wire10.Transfer{DeliveryID: wire10.Some(uint32(s.sent)), Tag: binary.BigEndian.AppendUint64(tag[:0], s.sent)}
	for size > 0 {
		err := c.room.wait(ctx, &c.mu, func() bool { return len(c.out) <= maxUnsent || ss.err != nil })
		if err == nil {
			err = ss.changed.wait(ctx, &c.mu, func() bool {
				maySend := (s.partial || s.credit() > 0) && int32(s.windowEnd-s.nextOut) > 0
				return maySend || ss.err != nil
			})
		}
		if err != nil || ss.err != nil {
			ss.close(err)
			return ss.err
		}
		if !s.partial {
			s.sent++
			s.count++
		}
		n := min(size, int(c.frameOut)-transferOverhead)
		size -= n
		t.More, s.partial = size > 0, size > 0
		c.out = t.Append(c.out, s.id, n)
		for i := range parts {
			k := min(n, len(parts[i]))
			c.out, parts[i], n = append(c.out, parts[i][:k]...), parts[i][k:], n-k
		}
		s.nextOut++
		tasks.Signal(c.queued)
	}
	return nil
}

func (s *sink10) flowed(f *wire10.Flow) {
	if f.Credit.Set {
		s.limit = f.DeliveryCount.N + min(f.Credit.N, window10)
	}
	if f.Drain {
		s.count += s.credit()
		s.sendFlow(f.Handle, true)
	}
}

func (s *sink10) frame(f *wire10.Frame) error {
	var d wire10.Disposition
	if f.Code != wire10.CodeDisposition {
		return errors.New("the broker sent an unexpected frame to a sender")
	}
	if err := d.Decode(f.Fields); err != nil || !d.Receiver || !d.Settled && d.State.Code <= wire10.CodeReceived {
		return err
	}
	outcome := ErrNacked
	switch {
	case d.State.Code == wire10.CodeAccepted:
		outcome = nil
	case d.State.Code == wire10.CodeReleased:
		outcome = ErrUnroutable
	case d.State.Error != nil:
		outcome = fmt.Errorf("the destination refuses the message: %w", explain10(d.State.Error, nil))
	}
	// Ids wrap, so each stands for the nearest sequence number.
	number := func(id uint32) uint64 { return uint64(max(0, int64(s.sent)+int64(int32(id+1-uint32(s.sent))))) }
	if s.answer(number(d.First), min(number(d.Last), s.sent), outcome); !d.Settled {
		s.conn.send(s.id, &wire10.Disposition{First: d.First, Last: d.Last, Settled: true, State: wire10.State{Code: d.State.Code}})
	}
	return nil
}

func (s *sink10) ended(why error) { s.end(why) }

// Blocked has no reason to report: a broker of AMQP 1.0 only withholds credit.
func (s *sink10) Blocked() string { return "" }
