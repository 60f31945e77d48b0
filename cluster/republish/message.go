package republish

import (
	"strconv"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
)

// Message is what routing needs of a stored message.
type Message struct {
	Properties []byte            // with which the message goes on
	View       wire.PropertyView // of Properties
	keys       [][]byte          // those of CC and BCC
}

// Read returns a message as it goes on, see Scan and ReadCopies.
func Read(properties []byte) (m Message, err error) {
	if err := m.Scan(properties); err != nil {
		return m, err
	}
	return m, m.ReadCopies()
}

// Scan makes m the message with these properties, without further routing keys. The properties were checked when the message was published.
func (m *Message) Scan(properties []byte) error {
	m.Properties, m.keys = properties, nil
	return wire.ScanProperties(properties, &m.View)
}

// ReadCopies takes the routing keys from the headers CC and BCC, and removes BCC.
func (m *Message) ReadCopies() error {
	copies, _ := exchange.CopiesOf(m.View.Headers)
	m.keys = copies.Keys
	if !copies.HasBCC {
		return nil
	}
	properties, err := exchange.RemoveBCC(m.Properties)
	if err != nil {
		return err
	}
	m.Properties = properties
	return wire.ScanProperties(properties, &m.View)
}

// HasCopies reports whether the message has further routing keys.
func (m *Message) HasCopies() bool { return len(m.keys) > 0 }

// Routing returns m as exchanges look at it.
func (m *Message) Routing(routingKey []byte) *exchange.Message {
	return &exchange.Message{
		Key:           routingKey,
		Extra:         m.keys,
		Headers:       m.View.Headers,
		CorrelationID: m.View.CorrelationID,
		MessageID:     m.View.MessageID,
		Timestamp:     m.View.Timestamp,
	}
}

// Renew makes r, which has m's properties, a record that enters a queue at now. Its delivery mode
// decides whether it is persistent: a replicated store has kept it in any case.
func (m *Message) Renew(r *block.Record, now int64) {
	r.Properties, r.Arrived, r.Deadline = m.Properties, now, m.Deadline(now)
	r.Flags &^= block.Persistent | block.Redelivered
	if m.View.DeliveryMode == 2 {
		r.Flags |= block.Persistent
	}
}

// Deadline returns when the message expires if it comes into a queue at now, by its expiration property; 0 for never. Times are Unix
// milliseconds.
func (m *Message) Deadline(now int64) int64 {
	if m.View.Has(wire.FlagExpiration) {
		if ms, err := strconv.ParseInt(string(m.View.Expiration), 10, 64); err == nil && ms >= 0 {
			return now + ms
		}
	}
	return 0
}
