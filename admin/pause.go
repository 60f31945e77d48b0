package admin

import (
	"context"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (a *api) PauseQueue(ctx context.Context, r *adminv1.PauseQueueRequest) (*adminv1.PauseQueueResponse, error) {
	return &adminv1.PauseQueueResponse{}, a.setPaused(ctx, r.GetVhost(), r.GetName(), true)
}

func (a *api) ResumeQueue(ctx context.Context, r *adminv1.ResumeQueueRequest) (*adminv1.ResumeQueueResponse, error) {
	return &adminv1.ResumeQueueResponse{}, a.setPaused(ctx, r.GetVhost(), r.GetName(), false)
}

func (a *api) setPaused(ctx context.Context, vhost, name string, paused bool) error {
	access, err := a.act(ctx, vhost)
	if err != nil {
		return err
	}
	return toStatus(access.PauseQueue(name, paused))
}

// checkNotPaused keeps an operator from taking a paused queue for an empty one.
func (a *api) checkNotPaused(id uint64) error {
	if q := a.Broker.State().QueueByID(id); q != nil && q.Paused {
		return notHere("queue '%s' in vhost '%s' is paused and hands out no messages: resume it first", text(q.Name), text(q.VHost))
	}
	return nil
}
