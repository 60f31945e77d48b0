package admin

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/backup/history"
	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (svc *backupService) BeginRestore(ctx context.Context, r *adminv1.BeginRestoreRequest) (*adminv1.BeginRestoreResponse, error) {
	end, err := svc.turns.beginning.take(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	s, restore := svc.broker.State(), cluster.UnfinishedRestore{Source: r.GetSource(), VHost: r.GetVhost()}
	earlier, unfinished := cluster.UnfinishedRestores(s)[restore.Parameter()]
	repeated := earlier.Source == restore.Source
	switch {
	case restore.Source == "":
		err = violation("source", "want what is restored")
	case !upgrade.FrozenRestores.In(s):
		err = status.Error(codes.Unimplemented, "queues cannot be frozen until the upgrade is finished")
	case repeated:
	case restore.VHost != "":
		err = svc.freezeVHost(ctx, restore)
	case s.NumQueues() == 0:
		err = svc.broker.Admin().Freeze(actor(ctx), restore)
	case unfinished && earlier.Source != uncheckedSource:
		err = status.Errorf(codes.FailedPrecondition, "it has a part of %s; restore that again, or delete its queues", earlier.Source)
	default:
		err = svc.freezeConfigured(ctx, restore.Source)
	}
	if err == nil && restore.VHost == "" {
		err = svc.dropConfiguredPolicies(ctx, r.GetLoadedDefinitions())
	}
	return &adminv1.BeginRestoreResponse{Repeated: repeated}, toStatus(err)
}

func (svc *backupService) freezeVHost(ctx context.Context, r cluster.UnfinishedRestore) error {
	if err := cluster.CheckVHost(&meta.VHost{Name: r.VHost}); err != nil {
		return err
	}
	if err := putMode(adminv1.PutMode_PUT_MODE_CREATE, svc.broker.State().VHost(r.VHost) != nil, "vhost", r.VHost); err != nil {
		return err
	}
	return svc.broker.Admin().Freeze(actor(ctx), r)
}

// checkUnfinished refuses the messages of a restore that another run has finished meanwhile.
func (svc *backupService) checkUnfinished(first *adminv1.RestoreQueueRequest) error {
	ofVHost := cluster.UnfinishedRestore{VHost: first.GetVhost()}.Parameter()
	if !first.GetBegun() || svc.broker.RestoresAll() || svc.broker.State().Parameter("", "", ofVHost) != nil {
		return nil
	}
	return status.Error(codes.Aborted, "the restore has ended meanwhile: another run has finished it, or it was given up")
}

func (svc *backupService) FinishRestore(ctx context.Context, r *adminv1.FinishRestoreRequest) (*adminv1.FinishRestoreResponse, error) {
	out := &adminv1.FinishRestoreResponse{}
	if r.GetVhost() == "" {
		if err := definitions.RestoreLoaded(actor(ctx), svc.broker, r.GetLoadedDefinitions()); err != nil {
			return nil, toStatus(err)
		}
		if err := svc.note(ctx, history.NoteRestore(time.Now())); err != nil {
			return nil, err
		}
	}
	if len(r.GetDefinitions()) > 0 {
		imported, err := svc.definitions.ImportDefinitions(ctx, &adminv1.ImportDefinitionsRequest{File: "definitions.json", Definitions: r.GetDefinitions()})
		if err != nil {
			return nil, err
		}
		out.Warnings = imported.GetPlan().GetWarnings()
	}
	ctx = context.WithoutCancel(ctx) // the import may have ended the caller's rights
	var report check.Report
	svc.checkDefinitions(ctx, &report, "", r.GetDefinitions())
	out.Check = report.Proto()
	s, restore := svc.broker.State(), cluster.UnfinishedRestore{VHost: r.GetVhost()}
	if begun, ok := cluster.UnfinishedRestores(s)[restore.Parameter()]; ok {
		done := history.Restore{Source: begun.Source, VHost: s.VHostIdentity(r.GetVhost()), Finished: true}
		if err := svc.noteRestore(ctx, done); err != nil {
			return nil, err
		}
	}
	return out, toStatus(svc.broker.Admin().Thaw(actor(ctx), restore))
}

// noteRestore stores r, and forgets the restores whose targets are gone.
func (svc *backupService) noteRestore(ctx context.Context, r history.Restore) error {
	for _, forget := range history.ForgetRestores(svc.broker.State(), time.Now()) {
		_ = svc.note(ctx, forget) // another call may have been faster, and the next one tries again
	}
	r.At = time.Now()
	return svc.note(ctx, r.Store())
}
