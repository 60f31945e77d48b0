package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// recordService implements adminv1.RecordServiceServer.
type recordService struct {
	adminv1.UnsafeRecordServiceServer
	broker *cluster.Broker
	amqp   *frontend.Server
	peers  *peers
}

// flushTime bounds the wait for a node's latest records, so that it answers within PeerTimeout.
const flushTime = PeerTimeout * 3 / 4

// flushRounds is how often a search waits for flushTime if all nodes answer. The first records of a
// cluster need a new Raft group, an election and a journal.
const flushRounds = 8

func (svc *recordService) GetRecorders(ctx context.Context, r *adminv1.GetRecordersRequest) (*adminv1.GetRecordersResponse, error) {
	limited, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	unflushed := map[string]records.Writers{"history": svc.broker.Records().History().Writers, "audit": svc.broker.Records().Audit().Writers}[r.GetFlush()].Flush(limited)
	out := &adminv1.GetRecordersResponse{}
	for name, s := range svc.amqp.Recorders() {
		one := &adminv1.Recorder{Node: ownName(svc.broker), Name: name, Enabled: s.Enabled, Written: s.Written, Dropped: s.Dropped}
		if name == r.GetFlush() {
			s.Err = cmp.Or(unflushed, s.Err)
		}
		if s.Err != nil {
			one.Error = text(s.Err.Error())
		}
		out.Recorders = append(out.Recorders, one)
	}
	if !r.GetLocalOnly() {
		var answers []*adminv1.GetRecordersResponse
		answers, out.UnreachableNodes = askPeers(ctx, svc.peers, adminv1.NewRecordServiceClient, adminv1.RecordServiceClient.GetRecorders,
			&adminv1.GetRecordersRequest{LocalOnly: true, Flush: r.GetFlush()})
		for _, answer := range answers {
			out.Recorders = append(out.Recorders, answer.GetRecorders()...)
		}
	}
	slices.SortFunc(out.Recorders, func(x, y *adminv1.Recorder) int {
		return cmp.Or(cmp.Compare(x.Node, y.Node), cmp.Compare(x.Name, y.Name))
	})
	return out, nil
}

// flushRecords has all nodes store what a recorder holds, and returns a gap for each that fails to.
func (svc *recordService) flushRecords(ctx context.Context, name string) (gaps []*adminv1.RecordGap) {
	slow := func(r *adminv1.Recorder) bool { return r.GetError() == records.ErrSlow.Error() }
	var all *adminv1.GetRecordersResponse
	for range flushRounds {
		all, _ = svc.GetRecorders(ctx, &adminv1.GetRecordersRequest{Flush: name}) // it never fails
		if len(all.GetUnreachableNodes()) > 0 || !slices.ContainsFunc(all.GetRecorders(), slow) {
			break
		}
	}
	for _, node := range all.GetUnreachableNodes() {
		gaps = append(gaps, &adminv1.RecordGap{To: timestamppb.Now(), Node: node, Reason: "the node does not answer, and may not have stored its latest records"})
	}
	for _, r := range all.GetRecorders() {
		if r.GetName() == name && r.GetError() != "" {
			gaps = append(gaps, &adminv1.RecordGap{To: timestamppb.Now(), Node: r.GetNode(), Reason: "the latest records are not stored yet: " + r.GetError()})
		}
	}
	return gaps
}

func gapsOf(gaps []records.Gap, suffix string) (out []*adminv1.RecordGap) {
	for _, g := range gaps {
		one := &adminv1.RecordGap{To: timestamppb.New(g.To), Node: text(g.Node), Reason: g.Reason() + suffix}
		if !g.From.IsZero() {
			one.From = timestamppb.New(g.From)
		}
		out = append(out, one)
	}
	return out
}

func recordsStatus(err error) error {
	if errors.Is(err, records.ErrUnavailable) {
		return status.Error(codes.Unavailable, err.Error())
	}
	return toStatus(err)
}

// timeOrZero converts a timestamp that may be absent.
func timeOrZero(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
