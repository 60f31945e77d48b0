package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/standby"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// standbyService implements adminv1.StandbyServiceServer.
type standbyService struct {
	adminv1.UnsafeStandbyServiceServer
	pair *standby.Service
}

// Standby describes the cluster's pair by what this node knows. It does not block.
func (s *Server) Standby() *adminv1.Standby { return s.opts.Standby.Status() }

// ownAffairs begins the names of the changes that concern only this cluster's nodes and disks.
var ownAffairs = []string{"ClusterService/", "NodeService/", "MemberService/", "UpgradeService/", "StandbyService/", "DiagnosticService/",
	"ConnectionService/", "QueueService/MoveQueue", "UndoService/EraseKept"}

// needsServing reports whether a method changes what a standby copies.
func needsServing(method string) bool {
	return rules[method].change && !slices.ContainsFunc(ownAffairs, func(own string) bool { return strings.HasPrefix(method[len(prefix):], own) })
}

// holdSwitchover makes a switchover wait for a call. It must precede the check of the cluster's role.
func (s *Server) holdSwitchover(method string) (release func()) {
	if !needsServing(method) {
		return func() {}
	}
	s.opts.Standby.Changing.Add(1)
	return func() { s.opts.Standby.Changing.Add(-1) }
}

func (svc *standbyService) GetStandby(ctx context.Context, _ *adminv1.GetStandbyRequest) (*adminv1.GetStandbyResponse, error) {
	svc.pair.Greet(ctx)
	return &adminv1.GetStandbyResponse{Standby: svc.pair.Status()}, nil
}

func (svc *standbyService) FollowPrimary(ctx context.Context, r *adminv1.FollowPrimaryRequest) (*adminv1.FollowPrimaryResponse, error) {
	warnings, err := svc.pair.Follow(ctx, r)
	return &adminv1.FollowPrimaryResponse{Standby: svc.pair.Status(), Warnings: warnings}, err
}

func (svc *standbyService) SwitchOver(ctx context.Context, r *adminv1.SwitchOverRequest) (*adminv1.SwitchOverResponse, error) {
	changed, err := svc.pair.SwitchOver(ctx, r.GetTimeout().AsDuration())
	return &adminv1.SwitchOverResponse{Standby: svc.pair.Status(), Changed: changed}, err
}

func (svc *standbyService) PromoteStandby(ctx context.Context, r *adminv1.PromoteStandbyRequest) (*adminv1.PromoteStandbyResponse, error) {
	changed, err := svc.pair.Promote(ctx, r.GetForce())
	return &adminv1.PromoteStandbyResponse{Standby: svc.pair.Status(), Changed: changed}, err
}

func (svc *standbyService) RescueMessages(ctx context.Context, _ *adminv1.RescueMessagesRequest) (*adminv1.RescueMessagesResponse, error) {
	return svc.pair.Rescue(ctx)
}

func (svc *standbyService) DetachStandby(ctx context.Context, _ *adminv1.DetachStandbyRequest) (*adminv1.DetachStandbyResponse, error) {
	return new(adminv1.DetachStandbyResponse), svc.pair.Detach(ctx)
}

func (svc *standbyService) Replicate(call adminv1.StandbyService_ReplicateServer) error {
	return svc.pair.Serve(call, fromPeer(call.Context()))
}
