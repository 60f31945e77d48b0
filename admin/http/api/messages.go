package api

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"math"

	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Payload encodings.
const (
	encodedText   = "string"
	encodedBase64 = "base64"
	encodedAuto   = "auto"
)

func publish(c *call) (any, error) {
	f := c.fields("routing_key", "properties", "payload", "payload_encoding")
	m := &adminv1.PublishMessageRequest{Vhost: c.params["vhost"], Exchange: c.exchangeName("name"), LongIntegers: true}
	m.RoutingKey = f.text("routing_key")
	payload, ok := f.values["payload"].(string)
	if !ok {
		f.refuse("payload_not_string")
	}
	var err error
	switch f.values["payload_encoding"] {
	case encodedText:
		m.Body = []byte(payload)
	case encodedBase64:
		if m.Body, err = base64.StdEncoding.DecodeString(payload); err != nil {
			f.refuse("payload: want base64; %v", err)
		}
	default:
		f.refuse("payload_encoding: got %s, want string or base64", f.raw("payload_encoding"))
	}
	if f.err != nil {
		return nil, f.err
	}
	if m.Properties, err = c.readProperties(f.values["properties"]); err != nil {
		return nil, err
	}
	r, err := adminv1.NewMessageServiceClient(c.admin).PublishMessage(c.ctx(), m)
	switch text := status.Convert(err).Message(); {
	case err != nil && c.likeRabbitMQ() && m.Exchange != "" && c.state().Exchange(m.Vhost, m.Exchange) == nil:
		return nil, &problem{404, "not_found", "exchange_not_found"}
	case replyCodeOf(err) == 403: // 401 would make a client ask for another login
		return nil, bad("403 %s", text)
	case err != nil:
		return nil, asReply(missing(err))
	case r.GetRouted() && !r.GetConfirmed():
		return nil, bad("rejected Unable to publish message. %s", cmp.Or(r.GetReason(), "Check queue limits."))
	}
	return obj("routed", r.GetRouted()), nil
}

// readProperties ignores unknown properties.
func (c *call) readProperties(v any) (*adminv1.Properties, error) {
	m, ok := v.(map[string]any)
	if !ok {
		return nil, bad("properties: want an object")
	}
	p := &adminv1.Properties{}
	for name, to := range map[string]**string{"content_type": &p.ContentType, "content_encoding": &p.ContentEncoding, "correlation_id": &p.CorrelationId,
		"reply_to": &p.ReplyTo, "expiration": &p.Expiration, "message_id": &p.MessageId, "type": &p.Type, "user_id": &p.UserId, "app_id": &p.AppId,
		"cluster_id": &p.ClusterId} {
		v, given := m[name]
		if !given {
			continue
		}
		s, ok := v.(string)
		if !ok {
			return nil, bad("properties.%s: want a string", name)
		}
		*to = &s
	}
	numbers := make(map[string]int64)
	for name, most := range map[string]int64{"delivery_mode": math.MaxUint8, "priority": math.MaxUint8, "timestamp": math.MaxInt64} {
		v, given := m[name]
		if !given {
			continue
		}
		n, ok := v.(json.Number)
		i, err := n.Int64()
		if !ok || err != nil || i < 0 || i > most {
			return nil, bad("properties.%s: want an integer from 0 to %d", name, most)
		}
		numbers[name] = i
	}
	if n, ok := numbers["delivery_mode"]; ok {
		p.DeliveryMode = new(uint32(n))
	}
	if n, ok := numbers["priority"]; ok {
		p.Priority = new(uint32(n))
	}
	if n, ok := numbers["timestamp"]; ok {
		p.Timestamp = &timestamppb.Timestamp{Seconds: n}
	}
	var err error
	p.Headers, err = table("properties.headers", m["headers"])
	p.EmptyHeaders = m["headers"] != nil && len(p.Headers) == 0 && c.likeRabbitMQ()
	return p, err
}

func showProperties(p *adminv1.Properties) *object {
	o := newObject(nil, 8)
	for _, f := range []struct {
		name  string
		value *string
	}{{"content_type", p.ContentType}, {"content_encoding", p.ContentEncoding}, {"correlation_id", p.CorrelationId}, {"reply_to", p.ReplyTo},
		{"expiration", p.Expiration}, {"message_id", p.MessageId}, {"type", p.Type}, {"user_id", p.UserId}, {"app_id", p.AppId}, {"cluster_id", p.ClusterId}} {
		if f.value != nil {
			o.add(f.name, *f.value)
		}
	}
	if p.DeliveryMode != nil {
		o.add("delivery_mode", p.GetDeliveryMode())
	}
	if p.Priority != nil {
		o.add("priority", p.GetPriority())
	}
	if p.Timestamp != nil {
		o.add("timestamp", p.GetTimestamp().GetSeconds())
	}
	if len(p.GetHeaders()) > 0 {
		o.add("headers", shown(p.GetHeaders()))
	}
	return o
}

func addPayload(o *object, body []byte, text bool) {
	if text {
		o.add("payload", string(body))
		o.add("payload_encoding", encodedText)
	} else {
		o.add("payload", base64.StdEncoding.EncodeToString(body))
		o.add("payload_encoding", encodedBase64)
	}
}

// mostRedriven bounds one request, so that it ends before the client times out.
const mostRedriven = 1000

func redrive(c *call) (any, error) {
	f := c.fields("count")
	r := &adminv1.RedriveMessagesRequest{Vhost: c.params["vhost"], Name: c.params["name"]}
	count := f.number("count")
	if count < 1 || count > mostRedriven {
		f.refuse("count: got %d, want 1 to %d", count, mostRedriven)
	}
	r.Count = uint64(count)
	r.DryRun, r.OriginalExchange = f.flag("dry_run"), f.flag("original_exchange")
	r.SourceQueue = f.values["original_exchange"] != nil && !r.OriginalExchange
	if f.values["exchange"] != nil {
		r.Exchange = new(f.text("exchange"))
	}
	if f.err != nil {
		return nil, f.err
	}
	progress, err := adminv1.NewQueueServiceClient(c.admin).RedriveMessages(c.ctx(), r)
	if err != nil {
		return nil, err
	}
	last := &adminv1.RedriveMessagesResponse{}
	if err := paging.Each(progress.Recv, func(p *adminv1.RedriveMessagesResponse) error { last = p; return nil }); err != nil {
		return nil, asReply(err)
	}
	return obj("sent", last.GetSent(), "skipped", last.GetSkipped(), "reason", last.GetReason()), nil
}
