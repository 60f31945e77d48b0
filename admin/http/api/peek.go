package api

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// peekRequest reads the query of a request for messages.
func (c *call) peekRequest() (*adminv1.PeekMessagesRequest, error) {
	r := &adminv1.PeekMessagesRequest{Vhost: c.params["vhost"], Name: c.params["name"], Filter: &adminv1.MessageFilter{
		BodyContains: c.query.Get("contains"), RoutingKeyRegex: c.query.Get("routing_key"), MessageId: c.query.Get("message_id"),
		CorrelationId: c.query.Get("correlation_id"), Headers: map[string]*adminv1.Value{}}}
	for _, header := range c.query["header"] {
		name, text, hasValue := strings.Cut(header, "=")
		if name == "" || r.Filter.Headers[name] != nil {
			return nil, bad("header: got %q, want NAME or NAME=VALUE, and each name once", header)
		}
		r.Filter.Headers[name] = &adminv1.Value{}
		if hasValue {
			r.Filter.Headers[name] = wantedHeader(text)
		}
	}
	switch from := c.query.Get("from"); from {
	case "", "head":
		r.From = adminv1.PeekFrom_PEEK_FROM_HEAD
	case "tail":
		r.From = adminv1.PeekFrom_PEEK_FROM_TAIL
	default:
		offset, err := strconv.ParseUint(from, 10, 64)
		if err != nil {
			return nil, bad("from: got %q, want head, tail or an offset", from)
		}
		r.From, r.Offset = adminv1.PeekFrom_PEEK_FROM_OFFSET, offset
	}
	if err := c.numbers(map[string]*uint32{"count": &r.Count, "bytes": &r.BodyBytes}); err != nil {
		return nil, err
	}
	return r, nil
}

// wantedHeader returns a filter value that matches text, and the number or boolean that is written so.
func wantedHeader(text string) *adminv1.Value {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && strconv.FormatInt(n, 10) == text {
		return &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: n}}
	}
	if text == "true" || text == "false" {
		return &adminv1.Value{Kind: &adminv1.Value_BoolValue{BoolValue: text == "true"}}
	}
	return &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: text}}
}

func peekMessages(c *call) (any, error) {
	r, err := c.peekRequest()
	if err != nil {
		return nil, err
	}
	found, err := adminv1.NewQueueServiceClient(c.admin).PeekMessages(c.ctx(), r)
	if err != nil {
		return nil, err
	}
	messages := make([]*object, len(found.GetMessages()))
	for i, m := range found.GetMessages() {
		messages[i] = showMessage(m)
	}
	o := obj("messages", messages, "examined", found.GetExamined(), "end", found.GetEnd())
	if !found.GetEnd() {
		// Offsets exceed JavaScript's integers.
		o.add("next", strconv.FormatUint(found.GetNextOffset(), 10))
	}
	return o, nil
}

func showMessage(m *adminv1.Message) *object {
	o := obj("offset", strconv.FormatUint(m.GetOffset(), 10), "exchange", m.GetExchange(), "routing_key", m.GetRoutingKey(),
		"redelivered", m.GetRedelivered(), "delivery_count", m.GetDeliveryCount(), "priority", m.GetPriority(),
		"payload_bytes", m.GetBodySize(), "properties", showProperties(m.GetProperties()))
	if ref := m.GetRef(); ref != "" {
		o.add("ref", ref)
	}
	if t := m.GetDue(); t != nil {
		o.add("due", t.AsTime().UnixMilli())
	}
	if t := m.GetEnqueued(); t != nil {
		o.add("enqueued", t.AsTime().UnixMilli())
	}
	if t := m.GetExpires(); t != nil {
		o.add("expires", t.AsTime().UnixMilli())
	}
	body, text := readable(m.GetBody(), m.GetBodySize())
	addPayload(o, body, text)
	if inner, ok := valueOf10(m.GetBody()); ok {
		if inner, text := readable(inner, m.GetBodySize()-uint64(len(m.GetBody())-len(inner))); text {
			o.add("text", string(inner))
		}
	}
	return o
}

// valueOf10 returns the content of a body that is an amqp-value section of AMQP 1.0 with a string or
// bytes, which is how its clients send text. The body may be truncated, so no parser accepts it.
func valueOf10(body []byte) ([]byte, bool) {
	v, ok := bytes.CutPrefix(body, []byte{0x00, 0x53, 0x77})
	switch {
	case ok && len(v) >= 2 && v[0]|1 == 0xa1: // vbin8, str8
		return v[2:], true
	case ok && len(v) >= 5 && v[0]|1 == 0xb1: // vbin32, str32
		return v[5:], true
	}
	return nil, false
}

// readable reports whether a possibly truncated body is UTF-8, and drops a partial last character.
func readable(body []byte, size uint64) ([]byte, bool) {
	if utf8.Valid(body) {
		return body, true
	}
	if uint64(len(body)) < size {
		for cut := 1; cut < utf8.UTFMax && cut < len(body); cut++ {
			if utf8.Valid(body[:len(body)-cut]) {
				return body[:len(body)-cut], true
			}
		}
	}
	return body, false
}
