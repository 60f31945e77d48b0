package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/history"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (svc *recordService) GetMessageHistory(ctx context.Context, r *adminv1.GetMessageHistoryRequest) (*adminv1.GetMessageHistoryResponse, error) {
	if r.GetMessageId() == "" && r.GetCorrelationId() == "" {
		return nil, violation("message_id", "want a message id or a correlation id")
	}
	if fromPeer(ctx) { // the node that asks does the rest
		// With older metadata, the name could mean an earlier vhost. After an error that node searches.
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := svc.broker.Cluster().CatchUp(brief); err != nil {
			return nil, recordsStatus(err)
		}
		return svc.searchHistory(ctx, r)
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	var gaps []*adminv1.RecordGap
	enabled := svc.broker.History().OnIn(r.GetVhost())
	if enabled {
		gaps = svc.flushRecords(ctx, "history")
	}
	// A search reads all records, so it runs where they are if possible.
	var out *adminv1.GetMessageHistoryResponse
	if conn, _ := svc.peers.find(svc.broker.RecordsLeader()); conn != nil {
		out, _ = adminv1.NewRecordServiceClient(conn).GetMessageHistory(svc.peers.forPeer(ctx), r)
	}
	if out == nil {
		if out, err = svc.searchHistory(ctx, r); err != nil {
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
func (svc *recordService) searchHistory(ctx context.Context, r *adminv1.GetMessageHistoryRequest) (*adminv1.GetMessageHistoryResponse, error) {
	found, err := svc.broker.History().Find(ctx, history.Query{VHost: svc.broker.State().VHostIdentity(r.GetVhost()),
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
