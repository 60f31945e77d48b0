package admin

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// GetMessageGroups runs on the queue's leader. Keys are parts of messages, so the caller needs the
// same permission as for PeekMessages.
func (svc *queueService) GetMessageGroups(ctx context.Context, r *adminv1.GetMessageGroupsRequest) (*adminv1.GetMessageGroupsResponse, error) {
	count, _, err := bounds(r.GetCount(), defaultCount, queue.MaxGroupsShown, 0, 0)
	if err != nil {
		return nil, err
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	q, found, leader, err := svc.inspectAnywhere(ctx, access, r.GetName())
	if err != nil {
		return nil, err
	}
	if leader != nil {
		return leader.GetMessageGroups(svc.peers.forPeer(ctx), r)
	}
	engine, ok := found.(*queue.Queue)
	if !ok { // a stream
		return &adminv1.GetMessageGroupsResponse{}, nil
	}
	report, err := engine.Groups(count)
	if errors.Is(err, queue.ErrGone) {
		return nil, errMoving(q)
	} else if err != nil {
		return nil, toStatus(err)
	}
	return &adminv1.GetMessageGroupsResponse{
		GroupBy: report.By, MaxInFlight: uint32(report.MaxInFlight), Largest: messageGroupsOf(report.Largest), Oldest: messageGroupsOf(report.Oldest),
		Groups: uint64(report.Groups), Examined: uint64(report.Examined), Ungrouped: uint64(report.Ungrouped),
		Partial: report.Partial, IndexFull: report.IndexFull,
	}, nil
}

func messageGroupsOf(list []queue.GroupStatus) (out []*adminv1.MessageGroup) {
	for _, g := range list {
		out = append(out, &adminv1.MessageGroup{Key: text(g.Key), MessagesReady: uint64(g.Ready), MessagesUnacknowledged: uint64(g.Unacked),
			MessagesDelayed: uint64(g.Delayed), AgeMs: uint64(g.Age), ConsumerTag: text(g.Holder)})
	}
	return out
}
