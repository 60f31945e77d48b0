package republish

import (
	"strconv"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
)

// message is what routing needs of a stored message.
type message struct {
	Properties []byte            // with which the message goes on
	view       wire.PropertyView // of Properties
	keys       [][]byte          // those of CC and BCC
}

// readMessage returns a message as it goes on, see Scan and ReadCopies.
func readMessage(properties []byte) (m message, err error) {
	if err := m.scan(properties); err != nil {
		return m, err
	}
	return m, m.readCopies()
}

// scan makes m the message with these properties, without further routing keys. The properties were checked when the message was published.
func (m *message) scan(properties []byte) error {
	m.Properties, m.keys = properties, nil
	return wire.ScanProperties(properties, &m.view)
}

// readCopies takes the routing keys from the headers CC and BCC, and removes BCC.
func (m *message) readCopies() error {
	copies, _ := exchange.CopiesOf(m.view.Headers)
	m.keys = copies.Keys
	if !copies.HasBCC {
		return nil
	}
	properties, err := exchange.RemoveBCC(m.Properties)
	if err != nil {
		return err
	}
	m.Properties = properties
	return wire.ScanProperties(properties, &m.view)
}

// hasCopies reports whether the message has further routing keys.
func (m *message) hasCopies() bool { return len(m.keys) > 0 }

// forRouting returns m as exchanges look at it.
func (m *message) forRouting(routingKey []byte) *exchange.Message {
	return &exchange.Message{
		Key:           routingKey,
		Extra:         m.keys,
		Headers:       m.view.Headers,
		CorrelationID: m.view.CorrelationID,
		MessageID:     m.view.MessageID,
		Timestamp:     m.view.Timestamp,
	}
}

// renew makes r, which has m's properties, a record that enters a queue at now. Its delivery mode
// decides whether it is persistent: a replicated store has kept it in any case.
func (m *message) renew(r *block.Record, now int64) {
	r.Properties, r.Arrived, r.Deadline = m.Properties, now, m.deadline(now)
	r.Flags &^= block.Persistent | block.Redelivered
	if m.view.DeliveryMode == 2 {
		r.Flags |= block.Persistent
	}
}

// deadline returns when the message expires if it comes into a queue at now, by its expiration property; 0 for never. Times are Unix
// milliseconds.
func (m *message) deadline(now int64) int64 {
	if m.view.Has(wire.FlagExpiration) {
		if ms, err := strconv.ParseInt(string(m.view.Expiration), 10, 64); err == nil && ms >= 0 {
			return now + ms
		}
	}
	return 0
}
