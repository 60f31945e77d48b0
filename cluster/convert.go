package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
)

// ConvertQueue converts a queue between classic and quorum, keeping its messages, while clients use
// it. Redeclares with the former type still succeed. Errors: 403, 404, 406 if the queue cannot have
// that type, 541, and those of leadership.Leaders.Convert.
func (a *Access) ConvertQueue(ctx context.Context, name, kind string) error {
	q, args, err := a.CheckConversion(name, kind)
	if err != nil || q.Type == kind {
		return err
	}
	change := SettingsChange{VHost: q.VHost, Types: map[string]string{q.Name: kind}}
	return a.broker.undo.guards.Around(ctx, func(ctx context.Context) error {
		if kind == typeClassic {
			return a.broker.leaders.Return(ctx, q.VHost, q.Name)
		}
		return a.replicate(ctx, resource{kindQueue, CleanName(name), a.vhost}, q, a.groupSize(q.Name, args))
	}, change)
}

// CheckConversion makes the checks of ConvertQueue. It returns the queue and, if that is to become a
// quorum queue, its arguments.
func (a *Access) CheckConversion(name, kind string) (*meta.Queue, wire.Table, error) {
	r := resource{kindQueue, CleanName(name), a.vhost}
	if err := a.check(auth.Configure, r); err != nil {
		return nil, nil, err
	}
	q, _, err := a.broker.finder.needQueue(r)
	switch {
	case err != nil, q.Type == kind, q.Type == typeQuorum && kind == typeClassic:
		return q, nil, err
	case q.Type != typeClassic || kind != typeQuorum:
		return nil, nil, errPrecondition("%s cannot be converted to type '%s', only classic queues to type 'quorum', and back", r, kind)
	}
	args, err := storedArguments(q.Arguments, r)
	if err != nil {
		return nil, nil, err
	}
	wanted := slices.DeleteFunc(slices.Clone(args), func(f wire.Field) bool { return f.Name == argQueueType })
	wanted = append(wanted, wire.Field{Name: argQueueType, Value: wire.String(kind)})
	return q, args, checkQueueType(r, &QueueSpec{Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete,
		Arguments: wanted})
}

// replicate moves the unreplicated queue q into a Raft group of the given size. q is r itself or a
// store of the exchange r.
func (a *Access) replicate(ctx context.Context, r resource, q *meta.Queue, size int) error {
	leaders := a.broker.leaders
	return leaders.IntoGroup(func() (uint64, error) {
		if now := a.broker.cluster.State().QueueByID(q.ID); now != nil && now.Group == 0 {
			q = now // an earlier attempt may have moved it
		}
		group, err := a.replicaGroup(placement{leader: q.Leader, size: size})
		if err = groups.Refuse(leadership.ErrCannotConvert, err); errors.Is(err, groups.ErrTryLater) {
			return 0, err
		} else if err != nil {
			return 0, clientError(err, r)
		}
		return group, nil
	}, func(group uint64) error { return leaders.Convert(ctx, q.VHost, q.Name, group) })
}
