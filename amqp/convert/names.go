package convert

import (
	"bytes"
	"encoding/hex"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// encodedType is the type property of a 0-9-1 message whose body consists of encoded sections.
const encodedType = "amqp-1.0"

// Annotations that carry parts of a 0-9-1 message. The first four are RabbitMQ's.
const (
	annotationExchange   = "x-exchange"
	annotationRoutingKey = "x-routing-key"
	annotationType       = "x-basic-type"
	annotationCC         = "x-cc"
	annotationClusterID  = "x-basic-cluster-id"
	// annotationHeaders holds tables and arrays, which application properties cannot.
	annotationHeaders = "x-basic-headers"
)

const (
	headerCC            = "CC"
	headerFooter        = "x-amqp-footer"
	headerFirstExchange = "x-first-death-exchange"
)

// fields describes the 1.0 properties. A value goes into the header if 0-9-1 has no such property,
// or if the value does not fit there. The headers of the two ids are RabbitMQ's.
var fields = [wire10.PropertyCount]struct {
	kind   wire10.Kind // Null for the ids, which have one of several types
	flag   wire.PropertyFlag
	header string
}{
	wire10.MessageID:          {wire10.Null, wire.FlagMessageID, "x-message-id"},
	wire10.UserID:             {wire10.Binary, wire.FlagUserID, "x-amqp-user-id"},
	wire10.To:                 {wire10.String, 0, "x-amqp-to"},
	wire10.Subject:            {wire10.String, 0, "x-amqp-subject"},
	wire10.ReplyTo:            {wire10.String, wire.FlagReplyTo, "x-amqp-reply-to"},
	wire10.CorrelationID:      {wire10.Null, wire.FlagCorrelationID, "x-correlation-id"},
	wire10.ContentType:        {wire10.Symbol, wire.FlagContentType, "x-amqp-content-type"},
	wire10.ContentEncoding:    {wire10.Symbol, wire.FlagContentEncoding, "x-amqp-content-encoding"},
	wire10.AbsoluteExpiryTime: {wire10.Timestamp, 0, "x-amqp-absolute-expiry-time"},
	wire10.CreationTime:       {wire10.Timestamp, wire.FlagTimestamp, "x-amqp-creation-time"},
	wire10.GroupID:            {wire10.String, wire.FlagAppID, "x-amqp-group-id"},
	wire10.GroupSequence:      {wire10.Uint, 0, "x-amqp-group-sequence"},
	wire10.ReplyToGroupID:     {wire10.String, 0, "x-amqp-reply-to-group-id"},
}

const (
	urnPrefix   = "urn:uuid:"
	urnLen      = len(urnPrefix) + 36
	queuePrefix = "/queues/"
)

// uuidGroups are the lengths in bytes of the groups in a UUID's text.
var uuidGroups = [...]int{4, 2, 2, 2, 6}

func appendURN(b, uuid []byte) []byte {
	b = append(b, urnPrefix...)
	for _, n := range uuidGroups {
		b, uuid = append(hex.AppendEncode(b, uuid[:n]), '-'), uuid[n:]
	}
	return b[:len(b)-1]
}

// parseURN accepts only the spelling of appendURN, so that an id survives a round trip.
func parseURN(text []byte) (uuid [16]byte, ok bool) {
	if len(text) != urnLen {
		return uuid, false
	}
	from, to := len(urnPrefix), 0
	for _, n := range uuidGroups {
		if _, err := hex.Decode(uuid[to:], text[from:from+2*n]); err != nil {
			return uuid, false
		}
		from, to = from+2*n+1, to+n
	}
	var canonical [urnLen + 1]byte
	return uuid, bytes.Equal(text, appendURN(canonical[:0], uuid[:]))
}

// appendAddress appends the percent-encoded 1.0 address of a queue.
func appendAddress(b, queue []byte) []byte { return appendEscaped(append(b, queuePrefix...), queue) }

// appendExchangeAddress appends the address of a routing key in an exchange.
func appendExchangeAddress(b, exchange, key []byte) []byte {
	b = appendEscaped(append(b, exchangePrefix...), exchange)
	return appendEscaped(append(b, '/'), key)
}

func appendEscaped(b, name []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range name {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '.', c == '_', c == '~':
			b = append(b, c)
		default:
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return b
}

// appendQueueName reverses appendAddress. It appends any other address unchanged.
func appendQueueName(b, address []byte) []byte {
	name, ok := bytes.CutPrefix(address, []byte(queuePrefix))
	if !ok {
		return append(b, address...)
	}
	return appendUnescaped(b, name)
}

func appendUnescaped(b, name []byte) []byte {
	for len(name) > 0 {
		if name[0] == '%' && len(name) >= 3 {
			if decoded, err := hex.AppendDecode(b, name[1:3]); err == nil {
				b, name = decoded, name[3:]
				continue
			}
		}
		b, name = append(b, name[0]), name[1:]
	}
	return b
}
