package api

import (
	"cmp"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) records() adminv1.RecordServiceClient { return adminv1.NewRecordServiceClient(c.admin) }

func messageHistory(c *call) (any, error) {
	q := &adminv1.GetMessageHistoryRequest{Vhost: c.params["vhost"], MessageId: c.query.Get("message_id"),
		CorrelationId: c.query.Get("correlation_id"), Queue: c.query.Get("queue"), User: c.query.Get("user"), Event: c.query.Get("event")}
	if err := c.readPeriod(&q.Since, &q.Until); err != nil {
		return nil, err
	}
	r, err := c.records().GetMessageHistory(c.ctx(), q)
	if err != nil {
		return nil, err
	}
	events := make([]*object, len(r.GetEvents()))
	for i, e := range r.GetEvents() {
		events[i] = obj("time", e.GetTime().AsTime().UnixMilli(), "event", e.GetEvent(), "detail", e.GetDetail(), "node", e.GetNode(),
			"queue", e.GetQueue(), "exchange", e.GetExchange(), "routing_key", e.GetRoutingKey(), "message_id", e.GetMessageId(),
			"correlation_id", e.GetCorrelationId(), "user", e.GetUser(), "connection", e.GetConnection(), "consumer", e.GetConsumer())
	}
	return obj("events", events, "gaps", showRecordGaps(r.GetGaps()), "truncated", r.GetTruncated(), "enabled", r.GetEnabled()), nil
}

func (c *call) readPeriod(since, until **timestamppb.Timestamp) error {
	for name, to := range map[string]**timestamppb.Timestamp{"since": since, "until": until} {
		if text := c.query.Get(name); text != "" {
			ms, err := strconv.ParseInt(text, 10, 48)
			if err != nil {
				return bad("%s: got %q, want Unix milliseconds", name, text)
			}
			*to = timestamppb.New(time.UnixMilli(ms))
		}
	}
	return nil
}

func auditTrail(c *call) (any, error) {
	limit, err := strconv.ParseUint(cmp.Or(c.query.Get("limit"), "0"), 10, 32)
	if err != nil {
		return nil, bad("limit: got %q, want a number", c.query.Get("limit"))
	}
	q := &adminv1.GetAuditRequest{Vhost: c.query.Get("vhost"), Kind: c.query.Get("kind"), User: c.query.Get("user"),
		Object: c.query.Get("object"), Limit: uint32(limit)}
	if err := c.readPeriod(&q.Since, &q.Until); err != nil {
		return nil, err
	}
	r, err := c.records().GetAudit(c.ctx(), q)
	if err != nil {
		return nil, err
	}
	entries := make([]*object, len(r.GetEntries()))
	for i, e := range r.GetEntries() {
		entries[i] = obj("time", e.GetTime().AsTime().UnixMilli(), "kind", e.GetKind(), "action", e.GetAction(), "vhost", e.GetVhost(),
			"object", e.GetObject(), "user", e.GetUser(), "address", e.GetAddress(), "protocol", e.GetProtocol(), "node", e.GetNode(),
			"detail", e.GetDetail(), "error", e.GetError())
		if e.Messages != nil {
			entries[i].add("messages", e.GetMessages())
			entries[i].add("uncounted", e.GetUncounted())
		}
	}
	return obj("entries", entries, "gaps", showRecordGaps(r.GetGaps()), "truncated", r.GetTruncated(), "enabled", r.GetEnabled()), nil
}

func showRecordGaps(gaps []*adminv1.RecordGap) []*object {
	list := make([]*object, len(gaps))
	for i, g := range gaps {
		if list[i] = obj("to", g.GetTo().AsTime().UnixMilli(), "node", g.GetNode(), "reason", g.GetReason()); g.GetFrom() != nil {
			list[i].add("from", g.GetFrom().AsTime().UnixMilli())
		}
	}
	return list
}

func listRecorders(c *call) (any, error) {
	r, err := c.records().GetRecorders(c.ctx(), &adminv1.GetRecordersRequest{})
	if err != nil {
		return nil, err
	}
	list := make([]*object, len(r.GetRecorders()))
	for i, one := range r.GetRecorders() {
		list[i] = obj("node", one.GetNode(), "name", one.GetName(), "enabled", one.GetEnabled(), "written", one.GetWritten(),
			"dropped", one.GetDropped(), "error", one.GetError())
	}
	return obj("recorders", list, "unreachable_nodes", append([]string{}, r.GetUnreachableNodes()...)), nil
}
