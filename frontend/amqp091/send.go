package amqp091

import (
	"bytes"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/invariant"
)

// send queues a method frame.
func (c *conn) send(channel uint16, m wire.Method) {
	c.Out.Lock()
	c.Out.Append(func(b []byte) []byte { return wire.AppendMethod(b, channel, m) })
	c.Out.UnlockAndWrite()
}

// answer is send for a method that the client waits for. The caller must hold no lock, because it
// writes to the socket itself if that does not block.
func (c *conn) answer(channel uint16, m wire.Method) {
	c.prepare(channel, m)
	c.Out.Flush(true)
}

// prepare is the part of answer that allows locks. The caller must flush the outbox.
func (c *conn) prepare(channel uint16, m wire.Method) {
	c.Out.Lock()
	c.Out.Append(func(b []byte) []byte { return wire.AppendMethod(b, channel, m) })
	c.Out.UnlockForFlush()
}

var heartbeatFrame = wire.AppendHeartbeat(nil)

// SendHeartbeat implements frontend.Client.
func (c *conn) SendHeartbeat() { c.Out.Send(heartbeatFrame) }

// Blocked implements frontend.Client.
func (c *conn) Blocked(reason string) {
	switch {
	case !c.caps.connectionBlocked:
	case reason == "":
		c.send(0, &wire.ConnectionUnblocked{})
	default:
		c.send(0, &wire.ConnectionBlocked{Reason: reason})
	}
}

// Started implements frontend.Sender.
func (ch *channel) Started(c *frontend.Consumer) {
	ch.conn.prepare(ch.id, &wire.BasicConsumeOk{ConsumerTag: c.Tag})
}

// Send implements frontend.Sender.
func (ch *channel) Send(to *frontend.Consumer, firstTag uint64, p *queue.Piece) {
	c := ch.conn
	var r block.Record
	records := p.Records
	rabbitStream := to.Stream != nil && c.LikeRabbitMQ()
	for i := range p.Count {
		n, err := block.Parse(records, p.Tail, &r)
		if err != nil {
			invariant.Broken("deliveries are not sent", err) // the queue has checked them
			return
		}
		if r.Flags.Deaths() > 0 && c.LikeRabbitMQ() {
			convert.RestoreCC(&r)
		}
		if rabbitStream && len(r.Envelope) > 0 {
			convert.ReplyFieldsOfStream(&r)
		}
		retypes := (to.Stream != nil || from10(&r)) && hasHeaders(&r)
		if p.Failures > 0 {
			c.count(&r, deliveryCountHeader, uint64(p.Failures))
		} else if to.Stream != nil {
			copied := c.count(&r, streamOffsetHeader, p.First+uint64(i))
			if copied && rabbitStream {
				c.markTransient(&r)
			}
		}
		if retypes {
			c.retype(&r)
		}
		b := c.Out.Room(len(to.Tag) + len(r.Exchange) + len(r.RoutingKey) + 32)
		c.Out.Commit(wire.AppendDeliver(b, ch.id, to.Tag, firstTag+uint64(i), p.Redelivered, r.Exchange, r.RoutingKey))
		c.appendContent(ch.id, r.Properties, r.Body, p.Buffer)
		if i+1 < p.Count {
			records = records[n:]
		}
	}
}

// sendGot queues basic.get-ok with its content. The outbox is locked.
func (ch *channel) sendGot(m frontend.Delivery, remaining int) {
	c := ch.conn
	c.Out.Append(func(b []byte) []byte {
		return wire.AppendGetOk(b, ch.id, m.Tag, m.Redelivered, m.Exchange, m.RoutingKey, uint32(remaining))
	})
	if m.Flags.Deaths() > 0 && c.LikeRabbitMQ() {
		convert.RestoreCC(&m.Record)
	}
	if m.Failures > 0 {
		c.count(&m.Record, deliveryCountHeader, uint64(m.Failures))
	}
	if from10(&m.Record) {
		c.retype(&m.Record)
	}
	c.appendContent(ch.id, m.Properties, m.Body, m.Buffer)
}

// appendContent queues a content header and body frames. It takes over the caller's reference to
// buffer, which may be nil. The outbox is locked.
func (c *conn) appendContent(channel uint16, properties, body []byte, buffer *block.Buffer) {
	o := c.Out
	b := o.Room(min(transport.ChunkSize, len(properties)+32+min(len(body)+wire.FrameOverhead, transport.ShareBody)))
	b = wire.AppendContentHeader(b, channel, wire.ClassBasic, uint64(len(body)), properties)
	limit := int(c.FrameMax) - wire.FrameOverhead
	if n := len(body); 0 < n && n < transport.ShareBody && n <= limit {
		b = wire.AppendFrameHeader(b, wire.FrameBody, channel, uint32(n))
		b = append(append(b, body...), wire.FrameEnd)
		body = nil
	}
	o.Commit(b)
	for len(body) > 0 {
		n := min(limit, len(body))
		if n < transport.ShareBody {
			b = wire.AppendFrameHeader(o.Room(n+wire.FrameOverhead), wire.FrameBody, channel, uint32(n))
			b = append(b, body[:n]...)
		} else {
			b = wire.AppendFrameHeader(o.Room(wire.FrameOverhead), wire.FrameBody, channel, uint32(n))
			o.Commit(b)
			// The last shared part carries the reference. A short rest is copied before the writer
			// runs.
			var last *block.Buffer
			if len(body)-n < transport.ShareBody {
				last, buffer = buffer, nil
			}
			o.Share(body[:n:n], last)
		}
		o.Commit(append(b, wire.FrameEnd))
		body = body[n:]
	}
	buffer.Done()
}

// Cancelled implements frontend.Sender. Only clients that understand basic.cancel are told.
func (ch *channel) Cancelled(c *frontend.Consumer) {
	if ch.conn.caps.consumerCancelNotify {
		ch.send(&wire.BasicCancel{ConsumerTag: c.Tag, NoWait: true})
	}
}

// Return implements frontend.Confirmer.
func (ch *channel) Return(_ uint64, r block.Record) {
	if ch.conn.LikeRabbitMQ() && bytes.Contains(r.Properties, []byte("BCC")) {
		if without, err := exchange.RemoveBCC(r.Properties); err == nil { // validated at publish
			r.Properties = without
		}
	}
	ch.conn.Out.AppendOwed(func(b []byte) []byte {
		b = wire.AppendReturn(b, ch.id, wire.NoRoute, "NO_ROUTE", r.Exchange, r.RoutingKey)
		b = wire.AppendContentHeader(b, ch.id, wire.ClassBasic, uint64(len(r.Body)), r.Properties)
		return wire.AppendBody(b, ch.id, r.Body, ch.conn.FrameMax)
	})
}

// Confirm implements frontend.Confirmer.
func (ch *channel) Confirm(first, last uint64, refused []uint64, singly bool) {
	ch.conn.Out.AppendOwed(func(b []byte) []byte {
		for ; singly && len(refused) == 0 && first < last; first++ {
			b = wire.AppendAck(b, ch.id, first, false)
		}
		return appendConfirms(b, ch.id, first, last, refused)
	})
}

// ConfirmAhead implements frontend.Overtaker.
func (ch *channel) ConfirmAhead(first, last uint64, refused []uint64) {
	ch.conn.Out.AppendOwed(func(b []byte) []byte {
		for seq := first; seq <= last; seq++ {
			if _, nack := slices.BinarySearch(refused, seq); nack {
				b = wire.AppendNack(b, ch.id, seq, false, true)
			} else {
				b = wire.AppendAck(b, ch.id, seq, false)
			}
		}
		return b
	})
}

// appendConfirms appends the frames that answer all publishes [first, last]: nacks for the refused
// ones, acks for the others. Everything before first is answered already.
func appendConfirms(b []byte, channel uint16, first, last uint64, refused []uint64) []byte {
	slices.Sort(refused)
	for first <= last {
		for len(refused) > 0 && refused[0] < first {
			refused = refused[1:]
		}
		if len(refused) == 0 || refused[0] > first {
			to := last
			if len(refused) > 0 && refused[0] <= last {
				to = refused[0] - 1
			}
			b = wire.AppendAck(b, channel, to, to > first)
			first = to + 1
			continue
		}
		to := first
		for len(refused) > 0 && refused[0] <= to+1 && refused[0] <= last {
			to = max(to, refused[0])
			refused = refused[1:]
		}
		b = wire.AppendNack(b, channel, to, true, true)
		first = to + 1
	}
	return b
}
