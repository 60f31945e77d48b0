package admin

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/wire"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// messageFilter selects messages. A nil filter matches all.
type messageFilter struct {
	key                      *regexp.Regexp
	headers                  map[string]*adminv1.Value
	body                     []byte
	messageID, correlationID string
}

func newMessageFilter(f *adminv1.MessageFilter) (*messageFilter, error) {
	if f == nil {
		return nil, nil
	}
	key, err := newRegex("filter.routing_key_regex", f.GetRoutingKeyRegex())
	if err != nil {
		return nil, err
	}
	if len(f.GetBodyContains()) > MaxRegex {
		return nil, violation("filter.body_contains", "got %d bytes, want at most %d", len(f.GetBodyContains()), MaxRegex)
	}
	return &messageFilter{key: key, headers: f.GetHeaders(), body: []byte(f.GetBodyContains()), messageID: f.GetMessageId(),
		correlationID: f.GetCorrelationId()}, nil
}

// match parses the properties only if the filter needs them.
func (f *messageFilter) match(routingKey, properties, body []byte) bool {
	if f == nil {
		return true
	}
	if f.key != nil && !f.key.Match(routingKey) || !bytes.Contains(body, f.body) {
		return false
	}
	if len(f.headers) == 0 && f.messageID == "" && f.correlationID == "" {
		return true
	}
	p, err := wire.ParseProperties(properties)
	if err != nil {
		return false // unreachable: validated when published
	}
	if f.messageID != "" && p.MessageID != f.messageID || f.correlationID != "" && p.CorrelationID != f.correlationID {
		return false
	}
	for name, want := range f.headers {
		v, ok := p.Headers.Get(name)
		if !ok || want.GetKind() != nil && !headerMatches(valueOf(v), want) {
			return false
		}
	}
	return true
}

// headerMatches lets a number or a boolean match its text too, because an operator rarely knows
// which a publisher has sent. Text matches a fraction, which has several spellings. A code such as
// "07" matches its integer, which is what brokerctl 0.4.0 has published for it.
func headerMatches(got, want *adminv1.Value) bool {
	var plain any
	switch k := want.GetKind().(type) {
	case *adminv1.Value_IntValue:
		plain = k.IntValue
	case *adminv1.Value_DoubleValue:
		plain = k.DoubleValue
	case *adminv1.Value_BoolValue:
		plain = k.BoolValue
	case *adminv1.Value_StringValue:
		if fraction, ok := got.GetKind().(*adminv1.Value_DoubleValue); ok {
			f, err := strconv.ParseFloat(k.StringValue, 64)
			return err == nil && f == fraction.DoubleValue
		}
		if integer, ok := got.GetKind().(*adminv1.Value_IntValue); ok {
			n, err := strconv.ParseInt(k.StringValue, 10, 64)
			return err == nil && n == integer.IntValue && k.StringValue != strconv.FormatInt(n, 10)
		}
	}
	return proto.Equal(got, want) || plain != nil && got.GetStringValue() == fmt.Sprint(plain)
}
