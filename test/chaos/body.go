//go:build linux

package chaos

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Sizes of messages, beside those that only have their id: some are large enough to go their own
// way through the broker.
const (
	mediumBody    = 4 << 10
	largeBody     = 160 << 10
	broadcastBody = 16 << 10 // and up to largeBody more
)

// publishing returns the message that op publishes.
func publishing(op *Op) amqp.Publishing {
	p := amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: op.Priority, MessageId: op.Message, CorrelationId: op.Group, Body: bodyOf(op.Message)}
	if op.Transient {
		p.DeliveryMode = amqp.Transient
	}
	return p
}

// bodyOf returns the body of a message, which follows from its id.
func bodyOf(id string) []byte {
	h := fnv.New32a()
	_, _ = h.Write([]byte(id)) // never fails
	size, sum := len(id), int(h.Sum32()>>1)
	switch sum % 64 {
	case 0:
		size += sum % largeBody
	case 1, 2, 3, 4, 5:
		size += sum % mediumBody
	}
	if strings.HasPrefix(id, broadcaster) {
		size = broadcastBody + sum%largeBody
	}
	return bytes.Repeat([]byte(id), size/len(id)+1)[:size]
}

// identify returns the id of a message. One that is not what was published gets a name that was not
// published.
func identify(d *amqp.Delivery) string {
	if d.MessageId != "" && bytes.Equal(d.Body, bodyOf(d.MessageId)) {
		return d.MessageId
	}
	return fmt.Sprintf("%s, damaged: %d bytes", d.MessageId, len(d.Body))
}
