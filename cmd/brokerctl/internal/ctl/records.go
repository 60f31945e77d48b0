package ctl

import (
	"cmp"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/units"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *Call) records() adminv1.RecordServiceClient { return adminv1.NewRecordServiceClient(c.conn) }

var historyColumns = output.Columns[*adminv1.MessageEvent]{
	{Name: "time", Get: func(e *adminv1.MessageEvent) any { return moment(e.GetTime()) }},
	{Name: "event", Get: func(e *adminv1.MessageEvent) any { return e.GetEvent() }},
	{Name: "message_id", Get: func(e *adminv1.MessageEvent) any { return e.GetMessageId() }},
	{Name: "correlation_id", Get: func(e *adminv1.MessageEvent) any { return e.GetCorrelationId() }, Extra: true},
	{Name: "exchange", Get: func(e *adminv1.MessageEvent) any { return e.GetExchange() }},
	{Name: "routing_key", Get: func(e *adminv1.MessageEvent) any { return e.GetRoutingKey() }},
	{Name: "queue", Get: func(e *adminv1.MessageEvent) any { return e.GetQueue() }},
	{Name: "user", Get: func(e *adminv1.MessageEvent) any { return e.GetUser() }},
	{Name: "connection", Get: func(e *adminv1.MessageEvent) any { return e.GetConnection() }},
	{Name: "consumer", Get: func(e *adminv1.MessageEvent) any { return e.GetConsumer() }, Extra: true},
	{Name: "node", Get: func(e *adminv1.MessageEvent) any { return e.GetNode() }, Extra: true},
	{Name: "detail", Get: func(e *adminv1.MessageEvent) any { return e.GetDetail() }},
}

var messagesHistory = Verb{
	Use: "history", Short: "Show where a message went: who published it, its queues, deliveries and end",
	Columns: historyColumns.Names(),
	Long: "history shows what happened to a message in the queues and exchanges that have the policy key history, such as\n" +
		"history=1h. It leaves out those that you may not read, and warns of times whose records may be missing.",
	Example: "brokerctl messages history --message-id 42\nbrokerctl messages history --correlation-id order-7 --output json",
	Flags: func(fs *pflag.FlagSet) {
		fs.String("message-id", "", "only messages with this message id")
		fs.String("correlation-id", "", "only messages with this correlation id")
		fs.String("queue", "", "only events in this queue")
		fs.String("by", "", "only what this user did")
		fs.String("event", "", "only this event, such as acked, rejected, expired, dropped or purged")
		periodFlags(fs)
	},
	Run: func(c *Call) error { return List(c, historyColumns, c.messageHistory) },
}

func (c *Call) messageHistory(string) (p Page[*adminv1.MessageEvent], _ error) {
	since, badSince := c.pastTime("since")
	until, badUntil := c.pastTime("until")
	if err := cmp.Or(badSince, badUntil); err != nil {
		return p, err
	}
	q := &adminv1.GetMessageHistoryRequest{Vhost: c.VHost, MessageId: c.Text("message-id"), CorrelationId: c.Text("correlation-id"),
		Queue: c.Text("queue"), User: c.Text("by"), Event: c.Text("event"), Since: since, Until: until}
	if cmp.Or(q.MessageId, q.CorrelationId, q.Queue, q.User, q.Event) == "" && since == nil && until == nil {
		return p, Usagef("name the message with --message-id or --correlation-id, or search with --queue, --by, --event or --since")
	}
	r, err := c.records().GetMessageHistory(c.Ctx, q)
	if err != nil {
		return p, err
	}
	if !r.GetEnabled() {
		c.Warn("no policy in vhost %q has the key history, so nothing is being recorded", c.VHost)
	} else if len(r.GetEvents()) == 0 {
		c.Warn("no such message is recorded; one that reached no queue is recorded only if its exchange has the key history")
	}
	if r.GetTruncated() {
		c.Warn("there are too many events; these are the first")
	}
	c.warnOfGaps(r.GetGaps())
	p.Items = r.GetEvents()
	return p, nil
}

func (c *Call) warnOfGaps(gaps []*adminv1.RecordGap) {
	for _, g := range gaps {
		when := "until " + g.GetTo().AsTime().Format(time.RFC3339)
		if g.GetFrom() != nil {
			when = "from " + g.GetFrom().AsTime().Format(time.RFC3339) + " " + when
		}
		c.Warn("records of %s may be missing %s: %s", cmp.Or(g.GetNode(), "all nodes"), when, g.GetReason())
	}
}

var auditColumns = output.Columns[*adminv1.AuditEntry]{
	{Name: "time", Get: func(e *adminv1.AuditEntry) any { return moment(e.GetTime()) }},
	{Name: "kind", Get: func(e *adminv1.AuditEntry) any { return e.GetKind() }, Extra: true},
	{Name: "action", Get: func(e *adminv1.AuditEntry) any { return e.GetAction() }},
	{Name: "vhost", Get: func(e *adminv1.AuditEntry) any { return e.GetVhost() }},
	{Name: "object", Get: func(e *adminv1.AuditEntry) any { return e.GetObject() }},
	{Name: "user", Get: func(e *adminv1.AuditEntry) any { return e.GetUser() }},
	{Name: "address", Get: func(e *adminv1.AuditEntry) any { return e.GetAddress() }},
	{Name: "protocol", Get: func(e *adminv1.AuditEntry) any { return e.GetProtocol() }},
	{Name: "node", Get: func(e *adminv1.AuditEntry) any { return e.GetNode() }, Extra: true},
	{Name: "detail", Get: func(e *adminv1.AuditEntry) any { return e.GetDetail() }, Extra: true},
	{Name: "error", Get: func(e *adminv1.AuditEntry) any { return e.GetError() }},
	{Name: "messages", Get: removedMessages},
	{Name: "uncounted", Get: func(e *adminv1.AuditEntry) any { return e.GetUncounted() }, Extra: true},
}

// removedMessages is nil rather than 0 if nothing could be counted.
func removedMessages(e *adminv1.AuditEntry) any {
	if e == nil || e.Messages == nil || (e.GetUncounted() && e.GetMessages() == 0) {
		return nil
	}
	return e.GetMessages()
}

var AuditCommand = Verb{
	Use: "audit", Short: "Show who purged, deleted or changed something, and who was refused",
	Columns: auditColumns.Names(),
	Long: "audit shows the latest changes to durable things and the latest refusals, of all nodes and protocols, in all\n" +
		"virtual hosts or in that of --vhost. The settings audit.retention and audit.max_bytes say how much is kept.",
	Example: "brokerctl audit --object payroll --since 12h\nbrokerctl audit --kind refusal --by mallory --output json",
	Flags: func(fs *pflag.FlagSet) {
		fs.String("kind", "", "only this kind: purge, delete, change, refusal, declare, message, session or expiry")
		fs.String("by", "", "only what this user did")
		fs.String("object", "", "only objects whose name contains this, and their bindings")
		periodFlags(fs)
		fs.Uint64("limit", 100, "most entries to show, up to 10000")
	},
	Run: func(c *Call) error { return List(c, auditColumns, c.auditEntries) },
}

func (c *Call) auditEntries(string) (p Page[*adminv1.AuditEntry], _ error) {
	limit, badLimit := c.Bounded("limit", 10_000)
	since, badSince := c.pastTime("since")
	until, badUntil := c.pastTime("until")
	if err := cmp.Or(badLimit, badSince, badUntil); err != nil {
		return p, err
	}
	r, err := c.records().GetAudit(c.Ctx, &adminv1.GetAuditRequest{Vhost: c.ChosenVHost(), Kind: c.Text("kind"), User: c.Text("by"),
		Object: c.Text("object"), Since: since, Until: until, Limit: limit})
	if err != nil {
		return p, err
	}
	if !r.GetEnabled() {
		c.Warn("this node keeps no audit trail: audit.retention is 0, or an upgrade from 0.3.0 is not finished")
	}
	if r.GetTruncated() {
		c.Warn("older entries match too; raise --limit, or use --until")
	}
	c.warnOfGaps(r.GetGaps())
	p.Items = r.GetEntries()
	return p, nil
}

func periodFlags(fs *pflag.FlagSet) {
	fs.String("since", "", "only from this time on: a date, RFC 3339, or an age such as 12h or 7d")
	fs.String("until", "", "only before this time")
}

// pastTime reads a flag that is a time or an age. It returns nil for an empty one.
func (c *Call) pastTime(flag string) (*timestamppb.Timestamp, error) {
	text := c.Text(flag)
	if text == "" {
		return nil, nil
	}
	if age, err := units.Duration(text); err == nil {
		return timestamppb.New(time.Now().Add(-age.Abs())), nil // as in journalctl, -1h is an hour ago
	}
	t, err := units.Time(text)
	if err != nil {
		return nil, Usagef("--%s: got %q, want an age such as 12h or a time such as 2026-01-31T08:00:00Z", flag, text)
	}
	return timestamppb.New(t), nil
}

var recorderColumns = output.Columns[*adminv1.Recorder]{
	{Name: "node", Get: func(r *adminv1.Recorder) any { return r.GetNode() }},
	{Name: "name", Get: func(r *adminv1.Recorder) any { return r.GetName() }},
	{Name: "enabled", Get: func(r *adminv1.Recorder) any { return r.GetEnabled() }},
	{Name: "written", Get: func(r *adminv1.Recorder) any { return r.GetWritten() }},
	{Name: "dropped", Get: func(r *adminv1.Recorder) any { return r.GetDropped() }},
	{Name: "error", Get: func(r *adminv1.Recorder) any { return r.GetError() }},
}

var nodesRecorders = Verb{
	Use: "recorders", Short: "Show whether each node keeps up with message history, the audit trail and spans",
	Columns: recorderColumns.Names(),
	Example: "brokerctl nodes recorders",
	Run: func(c *Call) error {
		return List(c, recorderColumns, func(string) (Page[*adminv1.Recorder], error) {
			r, err := c.records().GetRecorders(c.Ctx, &adminv1.GetRecordersRequest{})
			return Page[*adminv1.Recorder]{Items: r.GetRecorders(), Unreachable: r.GetUnreachableNodes()}, err
		})
	},
}
