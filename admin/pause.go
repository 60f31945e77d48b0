package admin

import (
	"context"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (svc *queueService) PauseQueue(ctx context.Context, r *adminv1.PauseQueueRequest) (*adminv1.PauseQueueResponse, error) {
	return &adminv1.PauseQueueResponse{}, svc.setPaused(ctx, r.GetVhost(), r.GetName(), true)
}

func (svc *queueService) ResumeQueue(ctx context.Context, r *adminv1.ResumeQueueRequest) (*adminv1.ResumeQueueResponse, error) {
	return &adminv1.ResumeQueueResponse{}, svc.setPaused(ctx, r.GetVhost(), r.GetName(), false)
}

func (svc *queueService) setPaused(ctx context.Context, vhost, name string, paused bool) error {
	access, err := act(ctx, svc.broker, vhost)
	if err != nil {
		return err
	}
	return toStatus(access.PauseQueue(name, paused))
}

// checkNotPaused keeps an operator from taking a paused queue for an empty one.
func (svc *queueService) checkNotPaused(id uint64) error {
	if q := svc.broker.State().QueueByID(id); q != nil && q.Paused {
		return notHere("queue '%s' in vhost '%s' is paused and hands out no messages: resume it first", text(q.Name), text(q.VHost))
	}
	return nil
}
