package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (a *api) GetMessageHistory(ctx context.Context, r *adminv1.GetMessageHistoryRequest) (*adminv1.GetMessageHistoryResponse, error) {
	if r.GetMessageId() == "" && r.GetCorrelationId() == "" {
		return nil, violation("message_id", "want a message id or a correlation id")
	}
	if a.trusted { // the node that asks does the rest
		// With older metadata, the name could mean an earlier vhost. After an error that node searches.
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := a.Broker.Cluster().CatchUp(brief); err != nil {
			return nil, recordsStatus(err)
		}
		return a.searchHistory(ctx, r)
	}
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	var gaps []*adminv1.RecordGap
	enabled := a.Broker.History().OnIn(r.GetVhost())
	if enabled {
		gaps = a.flushRecords(ctx, "history")
	}
	// A search reads all records, so it runs where they are if possible.
	var out *adminv1.GetMessageHistoryResponse
	if conn, _ := a.peer(a.Broker.RecordsLeader()); conn != nil {
		out, _ = adminv1.NewRecordServiceClient(conn).GetMessageHistory(a.forPeer(ctx), r)
	}
	if out == nil {
		if out, err = a.searchHistory(ctx, r); err != nil {
			return nil, err
		}
	}
	out.Enabled, out.Gaps = enabled, append(out.Gaps, gaps...)
	out.Events = slices.DeleteFunc(out.Events, func(e *adminv1.MessageEvent) bool {
		if e.GetQueue() == "" {
			return access.CheckExchange(auth.Read, e.GetExchange()) != nil
		}
		return access.CheckQueue(auth.Read, e.GetQueue()) != nil
	})
	return out, nil
}

// searchHistory checks no permission.
func (a *api) searchHistory(ctx context.Context, r *adminv1.GetMessageHistoryRequest) (*adminv1.GetMessageHistoryResponse, error) {
	found, err := a.Broker.History().Find(ctx, history.Query{VHost: a.Broker.State().VHostIdentity(r.GetVhost()),
		MessageID: r.GetMessageId(), CorrelationID: r.GetCorrelationId()})
	if err != nil {
		return nil, recordsStatus(err)
	}
	out := &adminv1.GetMessageHistoryResponse{Gaps: gapsOf(found.Gaps, ""), Truncated: found.Truncated}
	for _, e := range found.Events {
		out.Events = append(out.Events, &adminv1.MessageEvent{Time: timestamppb.New(e.Time), Event: e.Kind.String(), Detail: text(e.Detail),
			Node: text(e.Node), Queue: text(e.Queue), Exchange: text(string(e.Exchange)), RoutingKey: text(string(e.RoutingKey)),
			MessageId: text(string(e.ID)), CorrelationId: text(string(e.CorrelationID)),
			User: text(e.User), Connection: text(e.Connection), Consumer: text(e.Consumer)})
	}
	return out, nil
}

// operator describes the caller for the history of messages.
func (a *api) operator(ctx context.Context) history.Client {
	c := a.callerOf(ctx)
	return history.Client{User: c.name(), Connection: c.address}
}

// publish sends a message in the caller's name.
func (a *api) publish(ctx context.Context, access *cluster.Access, vhost string, m frontend.Message) (routed, confirmed bool, err error) {
	m.Operator = new(a.operator(ctx))
	return a.AMQP.Publish(ctx, access, a.callerOf(ctx).as(), vhost, m)
}

// mended records the caller's change of m unless it has failed with err, which it returns.
func (a *api) mended(ctx context.Context, h holder, m *queue.Peeked, kind history.Kind, detail string, err error) error {
	if err == nil {
		a.Broker.History().Changed(a.operator(ctx), h.def, kind, detail, m.Record.Properties)
	}
	return err
}
