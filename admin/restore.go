package admin

import (
	"cmp"
	"context"
	"maps"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (svc *backupService) BeginRestore(ctx context.Context, r *adminv1.BeginRestoreRequest) (*adminv1.BeginRestoreResponse, error) {
	s, restore := svc.broker.State(), cluster.UnfinishedRestore{Source: r.GetSource(), VHost: r.GetVhost()}
	earlier, unfinished := cluster.UnfinishedRestores(s)[restore.Parameter()]
	var err error
	switch {
	case restore.Source == "":
		err = violation("source", "want what is restored")
	case !upgrade.FrozenRestores.In(s):
		err = status.Error(codes.Unimplemented, "queues cannot be frozen until the upgrade is finished")
	case earlier.Source == restore.Source:
		return &adminv1.BeginRestoreResponse{Repeated: true}, svc.dropStaticQueues(ctx, restore)
	case restore.VHost != "":
		if err = toStatus(cluster.CheckVHost(&meta.VHost{Name: restore.VHost})); err == nil {
			err = putMode(adminv1.PutMode_PUT_MODE_CREATE, s.VHost(restore.VHost) != nil, "vhost", restore.VHost)
		}
	case s.NumQueues() > 0 && unfinished:
		err = status.Errorf(codes.FailedPrecondition, "it has a part of %s; restore that again, or delete its queues", earlier.Source)
	case s.NumQueues() > 0 && !svc.onlyStaticQueues(ctx, s):
		err = status.Errorf(codes.FailedPrecondition, "it has %d queues; restore into a new one, or one virtual host under a new name", s.NumQueues())
	}
	if err != nil {
		return nil, err
	}
	if err := svc.broker.Admin().Freeze(actor(ctx), restore); err != nil {
		return nil, toStatus(err)
	}
	if err := svc.dropStaticQueues(ctx, restore); err != nil {
		return nil, cmp.Or(toStatus(svc.broker.Admin().Thaw(context.WithoutCancel(actor(ctx)), restore)), err)
	}
	return &adminv1.BeginRestoreResponse{}, nil
}

func (svc *backupService) staticQueues(s *meta.State) map[uint64]*meta.Queue {
	if svc.links.supervisor == nil {
		return nil
	}
	queues := shovel.StaticQueues(svc.links.supervisor, s)
	maps.DeleteFunc(queues, func(_ uint64, q *meta.Queue) bool { return q.IsStream() }) // their deletion ignores if-empty
	return queues
}

// onlyStaticQueues reports whether all queues are empty, and declared by static shovels. Even a new
// cluster has those, and they come back if the operator deletes them.
func (svc *backupService) onlyStaticQueues(ctx context.Context, s *meta.State) bool {
	queues := svc.staticQueues(s)
	for _, q := range queues {
		r, err := svc.queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: q.VHost, Name: q.Name})
		if err != nil || r.GetQueue().GetMessagesReady()+r.GetQueue().GetMessagesUnacknowledged() > 0 {
			return false
		}
	}
	return len(queues) == s.NumQueues()
}

// shovelsStop is how long a full restore waits for the static shovels, which stop when it begins.
const shovelsStop = 10 * time.Second

// dropStaticQueues deletes the queues that static shovels have declared before a full restore,
// which could not freeze them.
func (svc *backupService) dropStaticQueues(ctx context.Context, r cluster.UnfinishedRestore) error {
	if r.VHost != "" {
		return nil
	}
	s, deadline := svc.broker.State(), time.Now().Add(shovelsStop)
	r = cluster.UnfinishedRestores(s)[r.Parameter()]
	for id, q := range svc.staticQueues(s) {
		for id <= r.After && svc.broker.State().Queue(q.VHost, q.Name) != nil {
			_, err := svc.broker.Admin().DeleteQueue(actor(ctx), q.VHost, q.Name, true, true)
			if err == nil {
				break
			}
			if time.Now().After(deadline) || !tasks.Sleep(ctx, 100*time.Millisecond) {
				return status.Errorf(codes.FailedPrecondition, "a queue of a static shovel cannot be replaced: %v", err)
			}
		}
	}
	return nil
}

func (svc *backupService) FinishRestore(ctx context.Context, r *adminv1.FinishRestoreRequest) (*adminv1.FinishRestoreResponse, error) {
	out := &adminv1.FinishRestoreResponse{}
	if r.GetVhost() == "" {
		if err := definitions.RestoreLoaded(actor(ctx), svc.broker, r.GetLoadedDefinitions()); err != nil {
			return nil, toStatus(err)
		}
	}
	if len(r.GetDefinitions()) > 0 {
		imported, err := svc.definitions.ImportDefinitions(ctx, &adminv1.ImportDefinitionsRequest{File: "definitions.json", Definitions: r.GetDefinitions()})
		if err != nil {
			return nil, err
		}
		out.Warnings = imported.GetPlan().GetWarnings()
	}
	// The import may have ended the caller's rights.
	return out, toStatus(svc.broker.Admin().Thaw(context.WithoutCancel(actor(ctx)), cluster.UnfinishedRestore{VHost: r.GetVhost()}))
}
