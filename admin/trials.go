package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/trial"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/cputime"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// trialService implements adminv1.TrialServiceServer.
type trialService struct {
	adminv1.UnsafeTrialServiceServer
	broker  *cluster.Broker
	amqp    *frontend.Server
	host    Host
	started time.Time
	peers   *peers
	trials  *trial.Service
}

func (svc *trialService) StartTrial(ctx context.Context, r *adminv1.StartTrialRequest) (*adminv1.StartTrialResponse, error) {
	out, err := svc.trials.Start(actor(ctx), r)
	return out, migrationError(err)
}

func (svc *trialService) GetTrial(context.Context, *adminv1.GetTrialRequest) (*adminv1.GetTrialResponse, error) {
	return &adminv1.GetTrialResponse{Trial: trial.Status(svc.broker.State())}, nil
}

func (svc *trialService) StopTrial(ctx context.Context, r *adminv1.StopTrialRequest) (*adminv1.StopTrialResponse, error) {
	result, err := svc.trials.Stop(ctx, r.GetForce(), r.GetUrl())
	return &adminv1.StopTrialResponse{Check: result}, migrationError(err)
}

func (svc *trialService) ClearTrial(ctx context.Context, _ *adminv1.ClearTrialRequest) (*adminv1.ClearTrialResponse, error) {
	result, err := svc.trials.Clear(actor(ctx))
	return &adminv1.ClearTrialResponse{Check: result}, migrationError(err)
}

func (svc *trialService) TendTrial(ctx context.Context, _ *adminv1.TendTrialRequest) (*adminv1.TendTrialResponse, error) {
	return svc.tend(ctx), nil
}

func (svc *trialService) tend(ctx context.Context) *adminv1.TendTrialResponse {
	defer svc.trials.Drain(ctx) // afterwards, so that the reading includes the copies
	u := svc.host.Usage()
	return &adminv1.TendTrialResponse{Node: ownName(svc.broker), Cpu: durationpb.New(cputime.Used()),
		Uptime: durationpb.New(time.Since(svc.started)), MemoryBytes: u.Memory, StoreBytes: u.Store, DiskFreeBytes: u.DiskFree,
		Refusals: svc.trials.Refusals(svc.amqp.Failures())}
}

func (svc *trialService) tendAll(ctx context.Context) []*adminv1.TendTrialResponse {
	answers, _ := askPeers(ctx, svc.peers, adminv1.NewTrialServiceClient, adminv1.TrialServiceClient.TendTrial, &adminv1.TendTrialRequest{})
	return append(answers, svc.tend(ctx))
}
