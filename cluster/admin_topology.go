package cluster

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// These operations change exchanges, queues and bindings for an operator. They make the same checks
// and return the same *wire.Error as for a client, but ignore permissions and the owners of
// exclusive queues. Deleting a missing exchange or queue returns *meta.NameError, where a client
// would succeed.

// DeclareExchange declares an exchange. It returns 406 if one exists with other properties.
func (ad *Admin) DeclareExchange(ctx context.Context, vhost string, s ExchangeSpec) (created bool, err error) {
	a, err := ad.broker.Act(ctx, nil, vhost)
	if err != nil {
		return false, err
	}
	s.Passive = false
	existed := ad.broker.State().Exchange(vhost, CleanName(s.Name)) != nil
	if err := a.DeclareExchange(s); err != nil {
		return false, err
	}
	return !existed, nil
}

// DeleteExchange deletes an exchange with its bindings.
func (ad *Admin) DeleteExchange(ctx context.Context, vhost, name string, ifUnused bool) error {
	a, err := ad.broker.Act(ctx, nil, vhost)
	if err != nil {
		return err
	}
	if ad.broker.State().Exchange(vhost, CleanName(name)) == nil {
		return &meta.NameError{Err: meta.ErrNoExchange, VHost: vhost, Name: name}
	}
	return a.DeleteExchange(name, ifUnused)
}

// DeclareQueue declares a queue. It returns 406 if one exists with other properties, or 405 if that
// one is exclusive. Asking for an exclusive queue is 406, since only a connection can own one. A
// non-durable queue is deleted when its leader stops.
func (ad *Admin) DeclareQueue(ctx context.Context, vhost string, s QueueSpec) (info QueueInfo, created bool, err error) {
	a, err := ad.broker.Act(ctx, nil, vhost)
	if err != nil {
		return QueueInfo{}, false, err
	}
	if s.Exclusive {
		return QueueInfo{}, false, errPrecondition("%s cannot be exclusive: only a connection can declare such a queue",
			resource{kindQueue, s.Name, vhost})
	}
	s.Passive = false
	existed := ad.broker.State().Queue(vhost, CleanName(s.Name)) != nil
	info, err = a.DeclareQueue(s)
	return info, err == nil && !existed, err
}

// DeleteQueue deletes a queue and returns the number of ready messages it held.
func (ad *Admin) DeleteQueue(ctx context.Context, vhost, name string, ifUnused, ifEmpty bool) (messages int, err error) {
	a, err := ad.broker.Act(ctx, nil, vhost)
	if err != nil {
		return 0, err
	}
	if ad.broker.State().Queue(vhost, CleanName(name)) == nil {
		return 0, &meta.NameError{Err: meta.ErrNoQueue, VHost: vhost, Name: name}
	}
	return a.DeleteQueue(name, ifUnused, ifEmpty)
}

// Bind creates a binding unless it exists.
func (ad *Admin) Bind(ctx context.Context, binding meta.Binding) (created bool, err error) {
	a, err := ad.broker.Act(ctx, nil, binding.VHost)
	if err != nil {
		return false, err
	}
	args, err := storedArguments(binding.Arguments, destination(&binding))
	if err != nil {
		return false, err
	}
	existed := ad.broker.State().Binding(&binding) != nil
	if err := a.bind(&binding, args); err != nil {
		return false, err
	}
	return !existed, nil
}

// Unbind deletes a binding if it exists. Arguments are compared in their stored form, ignoring
// field order, so a binding taken from State matches exactly itself.
func (ad *Admin) Unbind(ctx context.Context, binding meta.Binding) (deleted bool, err error) {
	a, err := ad.broker.Act(ctx, nil, binding.VHost)
	if err != nil {
		return false, err
	}
	existed := ad.broker.State().Binding(&binding) != nil
	if err := a.unbind(&binding); err != nil {
		return false, err
	}
	return existed, nil
}
