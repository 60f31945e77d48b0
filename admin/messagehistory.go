package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/history"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (svc *recordService) GetMessageHistory(ctx context.Context, r *adminv1.GetMessageHistoryRequest) (*adminv1.GetMessageHistoryResponse, error) {
	kind, err := history.ParseKind(r.GetEvent())
	if err != nil {
		return nil, violation("event", "%v", err)
	}
	filter := history.Filter{Queue: r.GetQueue(), User: r.GetUser(), Kind: kind, Since: timeOrZero(r.GetSince()), Until: timeOrZero(r.GetUntil())}
	named, filtered := r.GetMessageId() != "" || r.GetCorrelationId() != "", filter != history.Filter{}
	if !named && !filtered {
		return nil, violation("message_id", "want a message id or a correlation id, or a queue, user, event or time")
	}
	if fromPeer(ctx) { // the node that asks does the rest
		// With older metadata, the name could mean an earlier vhost. After an error that node searches.
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := svc.broker.Cluster().CatchUp(brief); err != nil {
			return nil, recordsStatus(err)
		}
		return svc.searchHistory(ctx, r, filter, nil)
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	var gaps []*adminv1.RecordGap
	enabled := svc.broker.Records().History().OnIn(r.GetVhost())
	if enabled {
		gaps = svc.flushRecords(ctx, "history")
	}
	reader := historyReader(callerOf(ctx), access)
	var out *adminv1.GetMessageHistoryResponse
	if !named || !filtered { // an older leader would ignore the filter beside an id
		out = svc.searchAtLeader(ctx, r, reader)
	}
	if out == nil {
		if out, err = svc.searchHistory(ctx, r, filter, reader); err != nil {
			return nil, err
		}
	}
	out.Enabled, out.Gaps = enabled, append(out.Gaps, gaps...)
	return out, nil
}

func historyReader(c *caller, access *cluster.Access) *history.Reader {
	mayRead := func(p history.Place) bool {
		if p.Queue != "" {
			return access.CheckQueue(auth.Read, p.Queue) == nil
		}
		x, user := access.State().Exchange(access.VHost(), p.Exchange), access.User()
		topics := p.Exchange != "" && (x == nil || x.Type == exchange.Topic) && !user.Elevated() && user.RestrictsTopics()
		return access.CheckExchange(auth.Read, p.Exchange) == nil && (!topics || access.CheckKey(auth.Read, p.Exchange, []byte(p.RoutingKey)) == nil)
	}
	return &history.Reader{State: access.State(), User: c.user.Key(), Administrator: c.has(administrator), MayRead: mayRead}
}

// searchAtLeader searches where the records are. That node does not know the reader's rights, so the
// result is nil unless the reader may see all of it.
func (svc *recordService) searchAtLeader(ctx context.Context, r *adminv1.GetMessageHistoryRequest, reader *history.Reader) *adminv1.GetMessageHistoryResponse {
	conn, _ := svc.peers.find(svc.broker.Records().Leader())
	if conn == nil || !reader.Administrator {
		return nil
	}
	out, _ := adminv1.NewRecordServiceClient(conn).GetMessageHistory(svc.peers.forPeer(ctx), r)
	for _, e := range out.GetEvents() {
		if !reader.Reads(history.Place{Queue: e.GetQueue(), Exchange: e.GetExchange(), RoutingKey: e.GetRoutingKey()}) {
			return nil
		}
	}
	return out
}

// searchHistory searches from this node. A nil reader sees all.
func (svc *recordService) searchHistory(ctx context.Context, r *adminv1.GetMessageHistoryRequest, filter history.Filter, reader *history.Reader) (*adminv1.GetMessageHistoryResponse, error) {
	found, err := svc.broker.Records().History().Find(ctx, history.Query{VHost: svc.broker.State().VHostIdentity(r.GetVhost()),
		MessageID: r.GetMessageId(), CorrelationID: r.GetCorrelationId(), Reader: reader, Filter: filter})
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
