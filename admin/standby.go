package admin

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// standbyService implements adminv1.StandbyServiceServer.
type standbyService struct {
	adminv1.UnsafeStandbyServiceServer
	pair      *standby.Service
	peers     *peers
	returning fifoSemaphore // for rescues and hand-backs; see arbiter
}

// Standby describes the cluster's pair by what this node knows. It does not block.
func (s *Server) Standby() *adminv1.Standby { return s.opts.Standby.Status() }

// ownAffairs begins the names of the changes that concern only this cluster's nodes and disks.
var ownAffairs = []string{"ClusterService/", "NodeService/", "MemberService/", "UpgradeService/", "StandbyService/", "DiagnosticService/",
	"ConnectionService/", "QueueService/MoveQueue", "UndoService/EraseKept", "TrialService/StopTrial"}

// needsServing reports whether a method changes what a standby copies.
func needsServing(method string) bool {
	return rules[method].change && !slices.ContainsFunc(ownAffairs, func(own string) bool { return strings.HasPrefix(method[len(prefix):], own) })
}

// refusal returns an error if the cluster's role forbids c such changes.
func (s *Server) refusal(c *caller) error {
	state := s.opts.Broker.State()
	if state.Serves() || c.local && s.opts.Broker.Rejoining() {
		return nil
	}
	return notHere("%s", state.Refusal())
}

// holdSwitchover makes a switchover wait for a call, and so must precede the check of the cluster's
// role. The result ends with the refusal, because a slow redrive would outlast the switchover.
func (s *Server) holdSwitchover(ctx context.Context, c *caller, method string) (_ context.Context, release func()) {
	if !needsServing(method) {
		return ctx, func() {}
	}
	s.opts.Standby.Changing.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	lasting := time.AfterFunc(time.Second, func() {
		for !rules[method].whole && tasks.Sleep(ctx, time.Second/4) {
			if err := s.refusal(c); err != nil {
				cancel(err)
			}
		}
	})
	return ctx, func() {
		lasting.Stop()
		cancel(nil)
		s.opts.Standby.Changing.Add(-1)
	}
}

func (svc *standbyService) GetStandby(ctx context.Context, _ *adminv1.GetStandbyRequest) (*adminv1.GetStandbyResponse, error) {
	svc.pair.Greet(ctx)
	return &adminv1.GetStandbyResponse{Standby: svc.pair.Status()}, nil
}

func (svc *standbyService) FollowPrimary(ctx context.Context, r *adminv1.FollowPrimaryRequest) (*adminv1.FollowPrimaryResponse, error) {
	var report check.Report
	warnings, err := svc.pair.Follow(ctx, r, &report)
	return &adminv1.FollowPrimaryResponse{Standby: svc.pair.Status(), Warnings: warnings, Check: report.Proto()}, err
}

func (svc *standbyService) SwitchOver(ctx context.Context, r *adminv1.SwitchOverRequest) (*adminv1.SwitchOverResponse, error) {
	changed, err := svc.pair.SwitchOver(ctx, r.GetTimeout().AsDuration())
	if err != nil {
		return nil, err
	}
	found := svc.pair.CheckSwitchover(ctx)
	return &adminv1.SwitchOverResponse{Standby: svc.pair.Status(), Changed: changed, Check: found}, nil
}

func (svc *standbyService) PromoteStandby(ctx context.Context, r *adminv1.PromoteStandbyRequest) (*adminv1.PromoteStandbyResponse, error) {
	changed, err := svc.pair.Promote(ctx, r.GetForce())
	if err != nil {
		return nil, err
	}
	found := svc.pair.CheckPromotion(ctx)
	warnings := append(svc.pair.PromotionWarnings(), found.GetFailures()...)
	return &adminv1.PromoteStandbyResponse{Standby: svc.pair.Status(), Changed: changed, Warnings: warnings, Check: found}, nil
}

// arbiter returns the node on which rescues and hand-backs take turns, or nil for this one. A second
// call would otherwise interrupt the first, and repeat the messages of its round.
func (svc *standbyService) arbiter(ctx context.Context) grpc.ClientConnInterface {
	b := svc.peers.broker
	leader := b.Meta().Leader()
	if fromPeer(ctx) || !b.Cluster().Reachable(leader) || !b.State().Knows(meta.FeatureLateRescues) {
		return nil
	}
	return svc.peers.conns()[leader]
}

func (svc *standbyService) RescueMessages(ctx context.Context, r *adminv1.RescueMessagesRequest) (*adminv1.RescueMessagesResponse, error) {
	if conn := svc.arbiter(ctx); conn != nil {
		return adminv1.NewStandbyServiceClient(conn).RescueMessages(svc.peers.forPeer(ctx), r)
	}
	end, err := svc.returning.take(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	return svc.pair.Rescue(ctx)
}

func (svc *standbyService) HandBack(ctx context.Context, r *adminv1.HandBackRequest) (*adminv1.HandBackResponse, error) {
	if conn := svc.arbiter(ctx); conn != nil {
		return adminv1.NewStandbyServiceClient(conn).HandBack(svc.peers.forPeer(ctx), r)
	}
	end, err := svc.returning.take(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	return svc.pair.HandBack(ctx, r.GetDiscard())
}

func (svc *standbyService) DetachStandby(ctx context.Context, _ *adminv1.DetachStandbyRequest) (*adminv1.DetachStandbyResponse, error) {
	return new(adminv1.DetachStandbyResponse), svc.pair.Detach(ctx)
}

func (svc *standbyService) Replicate(call adminv1.StandbyService_ReplicateServer) error {
	return svc.pair.Serve(call, fromPeer(call.Context()))
}

func (svc *standbyService) Fence(ctx context.Context, r *adminv1.FenceRequest) (*adminv1.FenceResponse, error) {
	return svc.pair.Fence(ctx, r)
}
