package admin

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (a *api) ListPermissions(_ context.Context, r *adminv1.ListPermissionsRequest) (*adminv1.ListPermissionsResponse, error) {
	s := a.Broker.State()
	match := func(f *filter, m *meta.Permission) bool {
		return f.match(m.User) && (r.GetUser() == "" || m.User == r.GetUser())
	}
	key := func(m *meta.Permission) string { return keyOf(m.VHost, m.User) }
	show := func(m *meta.Permission) *adminv1.Permission {
		return &adminv1.Permission{User: text(m.User), Vhost: text(m.VHost),
			Configure: text(m.Configure), Write: text(m.Write), Read: text(m.Read)}
	}
	list, next, total, err := takeMatching(r, inVHost(r.GetVhost(), s.PermissionsIn, s.Permissions), match, key, show)
	return &adminv1.ListPermissionsResponse{Permissions: list, NextPageToken: next, TotalSize: total}, err
}

func (a *api) SetPermission(ctx context.Context, r *adminv1.SetPermissionRequest) (*adminv1.SetPermissionResponse, error) {
	p := r.GetPermission()
	if p == nil {
		return nil, violation("permission", "want a permission")
	}
	created, err := a.Broker.SetPermission(a.actor(ctx), meta.Permission{User: p.GetUser(), VHost: p.GetVhost(),
		Configure: p.GetConfigure(), Write: p.GetWrite(), Read: p.GetRead()})
	return &adminv1.SetPermissionResponse{Created: created}, toStatus(err)
}

func (a *api) ClearPermission(ctx context.Context, r *adminv1.ClearPermissionRequest) (*adminv1.ClearPermissionResponse, error) {
	return &adminv1.ClearPermissionResponse{}, toStatus(a.Broker.ClearPermission(a.actor(ctx), r.GetUser(), r.GetVhost()))
}

func (a *api) ListTopicPermissions(_ context.Context, r *adminv1.ListTopicPermissionsRequest) (*adminv1.ListTopicPermissionsResponse, error) {
	s := a.Broker.State()
	match := func(f *filter, m *meta.TopicPermission) bool {
		return f.match(m.User) && (r.GetUser() == "" || m.User == r.GetUser())
	}
	key := func(m *meta.TopicPermission) string { return keyOf(m.VHost, m.User, m.Exchange) }
	show := func(m *meta.TopicPermission) *adminv1.TopicPermission {
		return &adminv1.TopicPermission{User: text(m.User), Vhost: text(m.VHost),
			Exchange: text(m.Exchange), Write: text(m.Write), Read: text(m.Read)}
	}
	list, next, total, err := takeMatching(r, inVHost(r.GetVhost(), s.TopicPermissionsIn, s.TopicPermissions), match, key, show)
	return &adminv1.ListTopicPermissionsResponse{Permissions: list, NextPageToken: next, TotalSize: total}, err
}

func (a *api) SetTopicPermission(ctx context.Context, r *adminv1.SetTopicPermissionRequest) (*adminv1.SetTopicPermissionResponse, error) {
	p := r.GetPermission()
	if p == nil {
		return nil, violation("permission", "want a topic permission")
	}
	created, err := a.Broker.SetTopicPermission(a.actor(ctx), meta.TopicPermission{User: p.GetUser(), VHost: p.GetVhost(),
		Exchange: p.GetExchange(), Write: p.GetWrite(), Read: p.GetRead()})
	return &adminv1.SetTopicPermissionResponse{Created: created}, toStatus(err)
}

func (a *api) ClearTopicPermission(ctx context.Context, r *adminv1.ClearTopicPermissionRequest) (*adminv1.ClearTopicPermissionResponse, error) {
	var err error
	if r.GetExchange() == "" {
		err = a.Broker.ClearTopicPermissions(a.actor(ctx), r.GetUser(), r.GetVhost())
	} else {
		err = a.Broker.ClearTopicPermission(a.actor(ctx), r.GetUser(), r.GetVhost(), r.GetExchange())
	}
	return &adminv1.ClearTopicPermissionResponse{}, toStatus(err)
}
