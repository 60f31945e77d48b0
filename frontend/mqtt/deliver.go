package mqtt

import (
	"bytes"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend/transport"
)

// Any goroutine may call the methods in this file. Unless noted, the outbox must be locked.

const (
	// keptScratch bounds the conversion buffers that a connection keeps, in bytes.
	keptScratch = 4 << 10
	// maxAliased bounds the topics for which the server defines an alias, in bytes.
	maxAliased = 256
)

// admit reports whether deliveries may be sent. If not, w is woken later. They wait while the
// reader handles a SUBSCRIBE, and behind its retained messages, which are older.
func (c *conn) admit(w transport.Waker) bool {
	if c.subscribing || len(c.retainedDue) > 0 {
		c.window.wait(w)
		return false
	}
	return true
}

// wake wakes the sources that wait for admit or the window. The outbox must not be locked.
func (c *conn) wake() {
	var few [4]transport.Waker
	c.Out.Lock()
	list := append(few[:0], c.window.waiting...)
	clear(c.window.waiting)
	c.window.waiting = c.window.waiting[:0]
	c.Out.UnlockForFlush()
	for _, w := range list {
		w.Wake()
	}
}

// message converts a record. m is valid until the next call.
func (c *conn) message(r *block.Record, m *convert.MQTTMessage) {
	if b := c.Hub().Rules().ToMQTT(c.converted[:0], r, m); cap(b) <= keptScratch {
		c.converted = b
	}
}

// deliver sends a message that will never be sent again, and completes its acknowledgement without
// the session. It returns false if the window is full, and then wakes w later.
func (c *conn) deliver(m *convert.MQTTMessage, d delivery, w transport.Waker) bool {
	if d.qos > 0 {
		if d.id = c.window.nextID(); d.id == 0 {
			c.window.wait(w)
			return false
		}
	}
	if c.send(m, d, nil) && d.qos > 0 {
		c.window.open(d.qos)
	}
	return true
}

// send queues a PUBLISH. It returns false for a message that has expired before its first delivery
// or is too large for the client, which counts as delivered. A payload of transport.ShareBody bytes
// or more is not copied. send takes over the reference to its buffer, which may be nil.
func (c *conn) send(m *convert.MQTTMessage, d delivery, buffer *block.Buffer) bool {
	p := wiremqtt.Publish{Message: m.Message, ID: d.id, Dup: d.dup && d.qos > 0}
	p.QoS, p.Retain = d.qos, d.retain
	if bytes.IndexByte(p.Topic, '.') >= 0 {
		p.Topic = c.shownTopic(p.Topic)
	}
	var scratch [32]byte
	more, expired := append(wiremqtt.Properties(scratch[:0]), d.identifiers...), false
	if m.Deadline != 0 {
		left := min(c.Clock().Left(m.Arrived, m.Deadline), m.Deadline-m.Arrived)
		// An interval of 0 means "to those who are waiting", and their clock may have ticked.
		expired = left < 0 && !d.dup && (m.Deadline != m.Arrived || left < -1000)
		more = more.AddNumber(wiremqtt.MessageExpiry, uint32(max(left+999, 0)/1000))
	}
	size := p.Size(c.version, len(more))
	if expired || size > c.maxPacket {
		buffer.Done()
		return false
	}
	if c.Out.Stopped() {
		return true
	}
	const aliasSize = 5 // the property, and a byte more for each of two lengths
	if c.aliasMax > 0 && size+aliasSize <= c.maxPacket {
		alias, known := c.aliasOf(p.Topic)
		if alias != 0 {
			more = more.AddNumber(wiremqtt.TopicAlias, uint32(alias))
		}
		if known {
			p.Topic = nil
		}
	}
	if len(p.Payload) >= transport.ShareBody {
		c.Out.Commit(p.AppendHead(c.Out.Room(min(size+aliasSize-len(p.Payload), transport.ChunkSize)), c.version, more))
		c.Out.Share(m.Payload, buffer)
		return true
	}
	c.Out.Commit(append(p.AppendHead(c.Out.Room(min(size+aliasSize, transport.ChunkSize)), c.version, more), p.Payload...))
	buffer.Done()
	return true
}

// aliasOf returns the alias of a topic, or 0, and whether the client has it. The first topics keep
// their aliases: replacing them would cost more than it saves when topics outnumber aliases.
func (c *conn) aliasOf(topic []byte) (alias uint16, known bool) {
	if alias, known = c.aliases[string(topic)]; known || len(c.aliases) == int(c.aliasMax) || len(topic) > maxAliased {
		return alias, known
	}
	if c.aliases == nil {
		c.aliases = make(map[string]uint16)
	}
	alias = uint16(len(c.aliases) + 1)
	c.aliases[string(topic)] = alias
	return alias, false
}

// ack queues a PUBACK, PUBREC, PUBREL or PUBCOMP. Version 3 cannot refuse a message, so there a
// refusal ends the connection, and the client sends the message again.
func (c *conn) ack(t wiremqtt.Type, id uint16, reason wiremqtt.Reason) {
	refused := reason.Failed() && (t == wiremqtt.TypePuback || t == wiremqtt.TypePubrec)
	if refused && c.version < wiremqtt.V5 {
		c.End(wiremqtt.Errorf(reason, "a queue has not accepted the message with packet identifier %d, or it cannot be retained", id))
		return
	}
	if refused || t == wiremqtt.TypePuback || t == wiremqtt.TypePubcomp && !reason.Failed() {
		c.unanswered = max(0, c.unanswered-1)
	}
	if !c.Out.Stopped() {
		c.Out.Commit(wiremqtt.Ack{Type: t, ID: id, Reason: reason}.Append(c.Out.Room(8), c.version))
	}
}
