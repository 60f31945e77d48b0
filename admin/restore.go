package admin

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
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
		return &adminv1.BeginRestoreResponse{Repeated: true}, nil
	case restore.VHost != "":
		if err = toStatus(cluster.CheckVHost(&meta.VHost{Name: restore.VHost})); err == nil {
			err = putMode(adminv1.PutMode_PUT_MODE_CREATE, s.VHost(restore.VHost) != nil, "vhost", restore.VHost)
		}
	case s.NumQueues() > 0 && unfinished:
		err = status.Errorf(codes.FailedPrecondition, "it has a part of %s; restore that again, or delete its queues", earlier.Source)
	case s.NumQueues() > 0:
		err = status.Errorf(codes.FailedPrecondition, "it has %d queues; restore into a new one, or one virtual host under a new name", s.NumQueues())
	}
	if err != nil {
		return nil, err
	}
	return &adminv1.BeginRestoreResponse{}, toStatus(svc.broker.Freeze(actor(ctx), restore))
}

func (svc *backupService) FinishRestore(ctx context.Context, r *adminv1.FinishRestoreRequest) (*adminv1.FinishRestoreResponse, error) {
	out := &adminv1.FinishRestoreResponse{}
	if len(r.GetDefinitions()) > 0 {
		imported, err := svc.definitions.ImportDefinitions(ctx, &adminv1.ImportDefinitionsRequest{File: "definitions.json", Definitions: r.GetDefinitions()})
		if err != nil {
			return nil, err
		}
		out.Warnings = imported.GetPlan().GetWarnings()
	}
	// The import may have ended the caller's rights.
	return out, toStatus(svc.broker.Thaw(context.WithoutCancel(actor(ctx)), cluster.UnfinishedRestore{VHost: r.GetVhost()}))
}
