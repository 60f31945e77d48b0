package admin

import (
	"context"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// permissionService implements adminv1.PermissionServiceServer.
type permissionService struct {
	adminv1.UnsafePermissionServiceServer
	broker *cluster.Broker
}

func (svc *permissionService) ListPermissions(_ context.Context, r *adminv1.ListPermissionsRequest) (*adminv1.ListPermissionsResponse, error) {
	s := svc.broker.State()
	match := func(f *filter, m *meta.Permission) bool {
		return f.match(m.User) && (r.GetUser() == "" || m.User == r.GetUser())
	}
	key := func(m *meta.Permission) string { return keyOf(m.VHost, m.User) }
	show := func(m *meta.Permission) *adminv1.Permission {
		return &adminv1.Permission{User: text(m.User), Vhost: text(m.VHost),
			Configure: text(m.Configure), Write: text(m.Write), Read: text(m.Read), Owner: text(m.ManagedBy)}
	}
	list, next, total, err := takeMatching(r, inVHost(r.GetVhost(), s.PermissionsIn, s.Permissions), match, key, show)
	return &adminv1.ListPermissionsResponse{Permissions: list, NextPageToken: next, TotalSize: total}, err
}

func (svc *permissionService) SetPermission(ctx context.Context, r *adminv1.SetPermissionRequest) (*adminv1.SetPermissionResponse, error) {
	p := r.GetPermission()
	if p == nil {
		return nil, violation("permission", "want a permission")
	}
	created, err := svc.broker.Admin().SetPermission(actor(ctx), meta.Permission{User: p.GetUser(), VHost: p.GetVhost(),
		Configure: p.GetConfigure(), Write: p.GetWrite(), Read: p.GetRead()})
	return &adminv1.SetPermissionResponse{Created: created}, toStatus(err)
}

func (svc *permissionService) ClearPermission(ctx context.Context, r *adminv1.ClearPermissionRequest) (*adminv1.ClearPermissionResponse, error) {
	return &adminv1.ClearPermissionResponse{}, toStatus(svc.broker.Admin().ClearPermission(actor(ctx), r.GetUser(), r.GetVhost()))
}

func (svc *permissionService) ListTopicPermissions(_ context.Context, r *adminv1.ListTopicPermissionsRequest) (*adminv1.ListTopicPermissionsResponse, error) {
	s := svc.broker.State()
	match := func(f *filter, m *meta.TopicPermission) bool {
		return f.match(m.User) && (r.GetUser() == "" || m.User == r.GetUser())
	}
	key := func(m *meta.TopicPermission) string { return keyOf(m.VHost, m.User, m.Exchange) }
	show := func(m *meta.TopicPermission) *adminv1.TopicPermission {
		return &adminv1.TopicPermission{User: text(m.User), Vhost: text(m.VHost),
			Exchange: text(m.Exchange), Write: text(m.Write), Read: text(m.Read), Owner: text(m.ManagedBy)}
	}
	list, next, total, err := takeMatching(r, inVHost(r.GetVhost(), s.TopicPermissionsIn, s.TopicPermissions), match, key, show)
	return &adminv1.ListTopicPermissionsResponse{Permissions: list, NextPageToken: next, TotalSize: total}, err
}

func (svc *permissionService) SetTopicPermission(ctx context.Context, r *adminv1.SetTopicPermissionRequest) (*adminv1.SetTopicPermissionResponse, error) {
	p := r.GetPermission()
	if p == nil {
		return nil, violation("permission", "want a topic permission")
	}
	created, err := svc.broker.Admin().SetTopicPermission(actor(ctx), meta.TopicPermission{User: p.GetUser(), VHost: p.GetVhost(),
		Exchange: p.GetExchange(), Write: p.GetWrite(), Read: p.GetRead()})
	return &adminv1.SetTopicPermissionResponse{Created: created}, toStatus(err)
}

func (svc *permissionService) ClearTopicPermission(ctx context.Context, r *adminv1.ClearTopicPermissionRequest) (*adminv1.ClearTopicPermissionResponse, error) {
	var err error
	if r.GetExchange() == "" {
		err = svc.broker.Admin().ClearTopicPermissions(actor(ctx), r.GetUser(), r.GetVhost())
	} else {
		err = svc.broker.Admin().ClearTopicPermission(actor(ctx), r.GetUser(), r.GetVhost(), r.GetExchange())
	}
	return &adminv1.ClearTopicPermissionResponse{}, toStatus(err)
}
