package cluster

import (
	"cmp"
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster/meta"
)

// SetVHostLimits replaces all limits of a vhost. An empty l removes them. Existing connections,
// queues and messages stay.
func (ad *Admin) SetVHostLimits(ctx context.Context, vhost string, l Limits) error {
	defer ad.names.lock(vhost)()
	if err := cmp.Or(CheckVHostLimits(l), needVHost(ad.state(), vhost)); err != nil {
		return err
	}
	return ad.setLimits(ctx, limitsParameter(VHostLimitsComponent, vhost), ad.encodeLimits(l))
}

// SetUserLimits is like SetVHostLimits for a user.
func (ad *Admin) SetUserLimits(ctx context.Context, user string, l Limits) error {
	defer ad.names.lock(user)()
	if err := cmp.Or(CheckUserLimits(l), needUser(ad.state(), user)); err != nil {
		return err
	}
	return ad.setLimits(ctx, limitsParameter(UserLimitsComponent, user), ad.encodeLimits(l))
}

// encodeLimits returns the value to store, or nil. RabbitMQ's tools expect to read negative limits back.
func (ad *Admin) encodeLimits(l Limits) []byte {
	if ad.ToolsLikeRabbitMQ() {
		return l.json()
	}
	return l.Binding().json()
}

// setLimits stores the value of p, or deletes p if that is nil. The caller has locked the name.
func (ad *Admin) setLimits(ctx context.Context, p meta.Parameter, value []byte) error {
	if p.Value = value; p.Value != nil {
		return ad.commit(ctx, meta.PutParameter{Parameter: p})
	}
	if ad.state().Parameter(p.VHost, p.Component, p.Name) == nil {
		return nil
	}
	err := ad.DeleteParameter(ctx, p.VHost, p.Component, p.Name)
	if errors.Is(err, meta.ErrNoParameter) {
		return nil
	}
	return err
}

// PutParameter creates or replaces a runtime parameter. The component vhost-limits sets the limits
// of its vhost. Policies and user limits have their own methods.
func (ad *Admin) PutParameter(ctx context.Context, p meta.Parameter) (created bool, err error) {
	if err := CheckParameter(ctx, &p); err != nil {
		return false, err
	}
	if err := ad.broker.authors.Authorize(ctx, &p); err != nil {
		return false, err
	}
	if p.Component == VHostLimitsComponent {
		return ad.putVHostLimits(ctx, &p)
	}
	if err := checkShare(ctx, ad.broker, p.VHost, &p); err != nil {
		return false, err
	}
	return ad.put(ctx, meta.PutParameter{Parameter: p})
}

// putVHostLimits replaces a vhost's limits. Negative limits stay in the stored parameter, as in
// RabbitMQ, because tools read it back and compare.
func (ad *Admin) putVHostLimits(ctx context.Context, p *meta.Parameter) (created bool, err error) {
	defer ad.names.lock(p.VHost)()
	if err := needVHost(ad.state(), p.VHost); err != nil {
		return false, err
	}
	created = ad.state().Parameter(p.VHost, p.Component, p.Name) == nil
	value := storedLimits(p).json()
	if value == nil && ad.ToolsLikeRabbitMQ() {
		value = []byte("{}")
	}
	return created, ad.setLimits(ctx, *p, value)
}

// DeleteParameter deletes a runtime parameter.
func (ad *Admin) DeleteParameter(ctx context.Context, vhost, component, name string) error {
	return ad.commit(ctx, meta.DeleteParameter{VHost: vhost, Component: component, Name: name})
}
