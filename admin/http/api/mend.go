package api

import (
	"encoding/base64"
	"maps"
	nethttp "net/http"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// explained keeps the text of NOT_FOUND, which RabbitMQ's routes replace by "Not Found".
func explained(err error) error {
	if status.Code(err) == codes.NotFound {
		return &problem{nethttp.StatusNotFound, "not_found", withoutCode(status.Convert(err).Message())}
	}
	return err
}

func pauseQueue(c *call) (any, error) {
	_, err := adminv1.NewQueueServiceClient(c.admin).PauseQueue(c.ctx(), &adminv1.PauseQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"]})
	return nil, explained(err)
}

func resumeQueue(c *call) (any, error) {
	_, err := adminv1.NewQueueServiceClient(c.admin).ResumeQueue(c.ctx(), &adminv1.ResumeQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"]})
	return nil, explained(err)
}

func (c *call) namesExchange() bool { return strings.HasPrefix(c.route.path, "brokerd/exchanges/") }

func listDelayed(c *call) (any, error) {
	p, err := c.peekRequest()
	if err != nil {
		return nil, err
	}
	r := &adminv1.ListDelayedMessagesRequest{Vhost: p.Vhost, Name: p.Name, Exchange: c.namesExchange(), Count: p.Count, BodyBytes: p.BodyBytes, Filter: p.Filter}
	switch p.From {
	case adminv1.PeekFrom_PEEK_FROM_OFFSET:
		r.Offset = &p.Offset
	case adminv1.PeekFrom_PEEK_FROM_TAIL:
		return nil, bad("from: want head or an offset")
	}
	found, err := adminv1.NewQueueServiceClient(c.admin).ListDelayedMessages(c.ctx(), r)
	if err != nil {
		return nil, explained(err)
	}
	messages := make([]*object, len(found.GetMessages()))
	for i, m := range found.GetMessages() {
		messages[i] = showMessage(m)
	}
	o := obj("messages", messages, "total", found.GetTotal())
	if found.NextOffset != nil {
		o.add("next", strconv.FormatUint(found.GetNextOffset(), 10))
	}
	return o, nil
}

func deleteMessage(c *call) (any, error) {
	_, err := adminv1.NewQueueServiceClient(c.admin).DeleteMessage(c.ctx(),
		&adminv1.DeleteMessageRequest{Vhost: c.params["vhost"], Name: c.params["name"], Exchange: c.namesExchange(), Ref: c.params["ref"]})
	return nil, explained(err)
}

func releaseMessage(c *call) (any, error) {
	_, err := adminv1.NewQueueServiceClient(c.admin).ReleaseMessage(c.ctx(),
		&adminv1.ReleaseMessageRequest{Vhost: c.params["vhost"], Name: c.params["name"], Exchange: c.namesExchange(), Ref: c.params["ref"]})
	return nil, explained(err)
}

func moveMessage(c *call) (any, error) {
	f := c.fields()
	r := &adminv1.MoveMessageRequest{Vhost: c.params["vhost"], Name: c.params["name"], Ref: c.params["ref"], ToQueue: f.text("queue"), SetHeaders: map[string]*adminv1.Value{}}
	headers, _ := f.values["headers"].(map[string]any)
	for name, v := range headers {
		if v == nil {
			r.SetHeaders[name] = &adminv1.Value{}
			delete(headers, name)
		}
	}
	maps.Copy(r.SetHeaders, f.table("headers"))
	switch payload, isText := f.values["payload"].(string); {
	case f.values["payload"] == nil:
	case !isText:
		f.refuse("payload: want a string")
	case f.values["payload_encoding"] == encodedBase64:
		var err error
		if r.Body, err = base64.StdEncoding.DecodeString(payload); err != nil {
			f.refuse("payload: want base64; %v", err)
		}
	case f.has("payload_encoding") && f.values["payload_encoding"] != encodedText:
		f.refuse("payload_encoding: got %s, want string or base64", f.raw("payload_encoding"))
	default:
		r.Body = []byte(payload)
	}
	if f.err != nil {
		return nil, f.err
	}
	moved, err := adminv1.NewQueueServiceClient(c.admin).MoveMessage(c.ctx(), r)
	return obj("queue", moved.GetQueue()), explained(err)
}
