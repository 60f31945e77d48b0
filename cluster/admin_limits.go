package cluster

import (
	"cmp"
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster/meta"
)

// SetVHostLimits replaces all limits of a vhost. An empty l removes them. Existing connections,
// queues and messages stay.
func (b *Broker) SetVHostLimits(ctx context.Context, vhost string, l Limits) error {
	defer b.admin.lock(vhost)()
	if err := cmp.Or(CheckVHostLimits(l), b.needVHost(vhost)); err != nil {
		return err
	}
	return b.setLimits(ctx, limitsParameter(VHostLimitsComponent, vhost), l.encode())
}

// SetUserLimits is like SetVHostLimits for a user.
func (b *Broker) SetUserLimits(ctx context.Context, user string, l Limits) error {
	defer b.admin.lock(user)()
	if err := cmp.Or(CheckUserLimits(l), b.needUser(user)); err != nil {
		return err
	}
	return b.setLimits(ctx, limitsParameter(UserLimitsComponent, user), l.encode())
}

// setLimits stores the value of p, or deletes p if that is nil. The caller has locked the name.
func (b *Broker) setLimits(ctx context.Context, p meta.Parameter, value []byte) error {
	if p.Value = value; p.Value != nil {
		return b.commit(ctx, meta.PutParameter{Parameter: p})
	}
	if b.State().Parameter(p.VHost, p.Component, p.Name) == nil {
		return nil
	}
	err := b.DeleteParameter(ctx, p.VHost, p.Component, p.Name)
	if errors.Is(err, meta.ErrNoParameter) {
		return nil
	}
	return err
}

// PutParameter creates or replaces a runtime parameter. The component vhost-limits sets the limits
// of its vhost. Policies and user limits have their own methods.
func (b *Broker) PutParameter(ctx context.Context, p meta.Parameter) (created bool, err error) {
	if err := CheckParameter(ctx, &p); err != nil {
		return false, err
	}
	if err := b.Authorize(ctx, &p); err != nil {
		return false, err
	}
	if p.Component == VHostLimitsComponent {
		return b.putVHostLimits(ctx, &p)
	}
	return b.put(ctx, meta.PutParameter{Parameter: p})
}

// putVHostLimits replaces a vhost's limits. Negative limits stay in the stored parameter, as in
// RabbitMQ, because tools read it back and compare.
func (b *Broker) putVHostLimits(ctx context.Context, p *meta.Parameter) (created bool, err error) {
	defer b.admin.lock(p.VHost)()
	if err := b.needVHost(p.VHost); err != nil {
		return false, err
	}
	created = b.State().Parameter(p.VHost, p.Component, p.Name) == nil
	return created, b.setLimits(ctx, *p, storedLimits(p).json())
}

// DeleteParameter deletes a runtime parameter.
func (b *Broker) DeleteParameter(ctx context.Context, vhost, component, name string) error {
	return b.commit(ctx, meta.DeleteParameter{VHost: vhost, Component: component, Name: name})
}
