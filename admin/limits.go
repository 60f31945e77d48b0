package admin

import (
	"context"
	"maps"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// limitService implements adminv1.LimitServiceServer.
type limitService struct {
	adminv1.UnsafeLimitServiceServer
	broker *cluster.Broker
}

func limitsOf(l cluster.Limits) map[string]int64 {
	out := make(map[string]int64, len(l))
	for k, n := range l {
		out[string(k)] = n
	}
	return out
}

// edited returns a copy of old with change applied. A negative value removes a limit, unless it is
// to be kept. check judges the names, also of those that are removed.
func edited(old cluster.Limits, change map[string]int64, keepNegative bool, check func(cluster.Limits) error) (cluster.Limits, error) {
	next := make(cluster.Limits)
	maps.Copy(next, old)
	for k, n := range change {
		next[cluster.Limit(k)] = n
	}
	err := check(next)
	maps.DeleteFunc(next, func(k cluster.Limit, _ int64) bool { return change[string(k)] < 0 && !keepNegative })
	return next, err
}

func (svc *limitService) ListVHostLimits(ctx context.Context, r *adminv1.ListVHostLimitsRequest) (*adminv1.ListVHostLimitsResponse, error) {
	sees := callerOf(ctx).visible(monitoring)
	match := func(f *filter, v *meta.VHost) bool {
		return (r.GetVhost() == "" || v.Name == r.GetVhost()) && f.match(v.Name) && sees(v.Name) && len(svc.broker.VHostLimits(v.Name)) > 0
	}
	show := func(v *meta.VHost) *adminv1.VHostLimits {
		return &adminv1.VHostLimits{Vhost: text(v.Name), Limits: limitsOf(svc.broker.VHostLimits(v.Name)), Usage: svc.quotaUsage(quota.Owner{Name: v.Name})}
	}
	list, next, total, err := takeMatching(r, svc.broker.State().VHosts(), match, func(v *meta.VHost) string { return v.Name }, show)
	return &adminv1.ListVHostLimitsResponse{Limits: list, NextPageToken: next, TotalSize: total}, err
}

func (svc *limitService) SetVHostLimits(ctx context.Context, r *adminv1.SetVHostLimitsRequest) (*adminv1.SetVHostLimitsResponse, error) {
	l := r.GetLimits()
	if len(l.GetLimits()) == 0 {
		return nil, violation("limits.limits", "want at least one of %s", cluster.LimitNames(cluster.VHostLimitsComponent))
	}
	next, err := edited(svc.broker.VHostLimits(l.GetVhost()), l.GetLimits(), r.GetKeepNegative(), cluster.CheckVHostLimits)
	if err == nil {
		err = svc.broker.Admin().SetVHostLimits(actor(ctx), l.GetVhost(), next)
	}
	return &adminv1.SetVHostLimitsResponse{}, toStatus(err)
}

func (svc *limitService) ClearVHostLimits(ctx context.Context, r *adminv1.ClearVHostLimitsRequest) (*adminv1.ClearVHostLimitsResponse, error) {
	return &adminv1.ClearVHostLimitsResponse{}, toStatus(svc.broker.Admin().SetVHostLimits(actor(ctx), r.GetVhost(), nil))
}

// ListUserLimits shows only the caller's own limits, unless it has the tag monitoring.
func (svc *limitService) ListUserLimits(ctx context.Context, r *adminv1.ListUserLimitsRequest) (*adminv1.ListUserLimitsResponse, error) {
	c := callerOf(ctx)
	match := func(f *filter, u *meta.User) bool {
		sees := u.Name == c.user.Key() || c.has(monitoring)
		return (r.GetUser() == "" || u.Name == r.GetUser()) && f.match(u.Name) && sees && len(svc.broker.UserLimits(u.Name)) > 0
	}
	show := func(u *meta.User) *adminv1.UserLimits {
		return &adminv1.UserLimits{User: text(u.Name), Limits: limitsOf(svc.broker.UserLimits(u.Name)), Usage: svc.quotaUsage(quota.Owner{User: true, Name: u.Name})}
	}
	list, next, total, err := takeMatching(r, svc.broker.State().Users(), match, func(u *meta.User) string { return u.Name }, show)
	return &adminv1.ListUserLimitsResponse{Limits: list, NextPageToken: next, TotalSize: total}, err
}

func (svc *limitService) SetUserLimits(ctx context.Context, r *adminv1.SetUserLimitsRequest) (*adminv1.SetUserLimitsResponse, error) {
	l := r.GetLimits()
	if len(l.GetLimits()) == 0 {
		return nil, violation("limits.limits", "want at least one of %s", cluster.LimitNames(cluster.UserLimitsComponent))
	}
	next, err := edited(svc.broker.UserLimits(l.GetUser()), l.GetLimits(), r.GetKeepNegative(), cluster.CheckUserLimits)
	if err == nil {
		err = svc.broker.Admin().SetUserLimits(actor(ctx), l.GetUser(), next)
	}
	return &adminv1.SetUserLimitsResponse{}, toStatus(err)
}

func (svc *limitService) ClearUserLimits(ctx context.Context, r *adminv1.ClearUserLimitsRequest) (*adminv1.ClearUserLimitsResponse, error) {
	if svc.broker.State().User(r.GetUser()) == nil {
		return nil, toStatus(&meta.NameError{Err: meta.ErrNoUser, Name: r.GetUser()})
	}
	return &adminv1.ClearUserLimitsResponse{}, toStatus(svc.broker.Admin().SetUserLimits(actor(ctx), r.GetUser(), nil))
}

func (svc *limitService) quotaUsage(o quota.Owner) map[string]*adminv1.QuotaUsage {
	usage := make(map[string]*adminv1.QuotaUsage)
	for _, s := range svc.broker.Quotas().Of(o) {
		usage[s.Kind.String()] = &adminv1.QuotaUsage{Used: s.Used, Reached: s.Reached}
	}
	return usage
}
