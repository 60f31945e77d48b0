package api

import (
	"math"
	nethttp "net/http"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ackModes = map[string]adminv1.AckMode{
	"ack_requeue_true":     adminv1.AckMode_ACK_MODE_REQUEUE,
	"reject_requeue_true":  adminv1.AckMode_ACK_MODE_REQUEUE,
	"ack_requeue_false":    adminv1.AckMode_ACK_MODE_ACKNOWLEDGE,
	"reject_requeue_false": adminv1.AckMode_ACK_MODE_REJECT,
}

// dump is the answer to a get. A large one is sent while the messages are taken, a part at a time.
type dump struct {
	*call
	bodyBytes int64 // of each message
	base64    bool  // even for text
}

func getMessages(c *call) (any, error) {
	f := c.fields("ackmode", "count", "encoding")
	modeName, _ := f.values["ackmode"].(string)
	mode, ok := ackModes[modeName]
	if !ok {
		f.refuse("ackmode: got %s, want ack_requeue_true, ack_requeue_false, reject_requeue_true or reject_requeue_false", f.raw("ackmode"))
	}
	encoding := f.values["encoding"]
	if encoding != encodedAuto && encoding != encodedBase64 {
		f.refuse("Unsupported encoding. Please use auto or base64.")
	}
	count := f.number("count")
	d := dump{call: c, bodyBytes: math.MaxInt32, base64: encoding == encodedBase64}
	if f.has("truncate") {
		d.bodyBytes = max(f.number("truncate"), 0)
	}
	if f.err != nil {
		return nil, f.err
	}
	if count < 0 || count > math.MaxInt32 {
		count = math.MaxInt32
	}
	if c.state().VHost(c.params["vhost"]) == nil {
		return nil, errNotFound
	}
	if count == 0 {
		return []any{}, nil
	}
	c.patient()
	request := &adminv1.GetMessagesRequest{Vhost: c.params["vhost"], Name: c.params["name"], Count: uint32(count), AckMode: mode,
		BodyBytes: uint32(min(max(d.bodyBytes, 1), 1<<30))}
	r, err := adminv1.NewQueueServiceClient(c.admin).GetMessages(admin.InParts(c.ctx(), d.sendPart), request)
	switch {
	case c.begun:
		d.end(err)
		return streamed{}, nil
	case status.Code(err) == codes.NotFound:
		return nil, &problem{404, "not_found", status.Convert(err).Message()}
	case err != nil:
		return nil, asReply(err)
	}
	return d.show(r), nil
}

func (d dump) show(r *adminv1.GetMessagesResponse) []*object {
	list := make([]*object, len(r.GetMessages()))
	for i, m := range r.GetMessages() {
		body := m.GetBody()[:min(int64(len(m.GetBody())), d.bodyBytes)]
		p := deliveredProperties(m)
		properties := showProperties(p)
		if p.GetEmptyHeaders() && len(p.GetHeaders()) == 0 && d.likeRabbitMQ() {
			properties.add("headers", obj())
		}
		o := obj("payload_bytes", m.GetBodySize(), "redelivered", m.GetRedelivered(), "exchange", m.GetExchange(), "routing_key", m.GetRoutingKey(),
			"message_count", r.GetRemaining()+uint64(len(list)-1-i), "properties", properties)
		addPayload(o, body, !d.base64 && utf8.Valid(body))
		list[i] = o
	}
	return list
}

// sendPart implements admin.PartWriter. Like send, it holds no worker slot while the client reads.
func (d dump) sendPart(r *adminv1.GetMessagesResponse) error {
	if len(r.GetMessages()) == 0 {
		return nil
	}
	body := appendJSON(nil, d.show(r))
	r.Messages = nil          // only body is counted
	body = body[:len(body)-1] // the list goes on
	room, ok := d.awaitRoom(body)
	if !ok {
		return status.Error(codes.Unavailable, errTooBusy.reason)
	}
	d.release()
	if d.begun {
		body[0] = ','
	} else {
		d.begun = true
		d.w.Header().Set("Cache-Control", "no-cache")
		d.setJSONHeaders()
	}
	err := d.flush(body, time.Now().Add(maxSending))
	room.Release()
	if err != nil {
		return status.Errorf(codes.Canceled, "the client has not read the answer: %v", err)
	}
	return d.takeSlot()
}

// end completes an answer that has begun, once the messages are settled. After an error it breaks
// the connection, because the client already has the status 200. A write that fails does that.
func (d dump) end(err error) {
	if err != nil {
		d.api.log.Warn("HTTP request failed", "method", d.r.Method, "path", d.r.URL.Path, "error", err)
		_ = d.flush([]byte("\n"), time.Unix(1, 0))
		return
	}
	_ = d.flush([]byte("]"), time.Now().Add(maxSending)) // the client may be gone
}

func (d dump) flush(b []byte, deadline time.Time) error {
	control := nethttp.NewResponseController(d.w)
	_ = control.SetWriteDeadline(deadline) // deadlines are optional
	if _, err := d.w.Write(b); err != nil {
		return err
	}
	return control.Flush()
}
