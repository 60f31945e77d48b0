package cluster

import (
	"cmp"
	"context"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// An exchange keeps delayed messages, its recent history and deduplication keys in stores: queues
// that clients do not see. Stores are replicated like other queues (docs/behaviour.md 3.20).

// proposeExchange declares x, with replicated stores if it is to have them. While a node of an
// earlier release is in the cluster the stores have one copy, as they do if that node declares x.
func (a *Access) proposeExchange(x meta.Exchange, args wire.Table) (meta.Result, error) {
	b, c := a.broker, meta.DeclareExchange{Exchange: x}
	if !x.Durable || x.Leader == "" && x.Sequencer == "" {
		return a.propose(c)
	}
	effective := a.policies().ForExchange(x.Name, x.Type)
	if b.storeType(a.State(), &x, effective, args) != typeQuorum {
		return a.propose(c)
	}
	if err := b.State().Require(meta.FeatureStores); err != nil {
		b.log.Warn("the state of an exchange has one copy; convert the exchange after the upgrade",
			"vhost", x.VHost, "exchange", x.Name, "reason", err)
		return a.propose(c)
	}
	leader := cmp.Or(x.Leader, x.Sequencer) // not this node if it drains
	return a.proposeReplicated(&c.Group, placement{leader: leader, size: b.groupSizeBy(effective, args)},
		func() (meta.Result, error) { return a.propose(c) })
}

// storeType returns the queue type for the stores of a new exchange. Other values of the argument
// are ignored, because RabbitMQ accepts any on an exchange.
func (b *Broker) storeType(s *meta.State, x *meta.Exchange, effective policy.Effective, args wire.Table) string {
	if v, ok := effective.Get(policyQueueType); ok {
		return v.Text
	}
	if v, _ := args.Get(argQueueType); v.Str == typeQuorum || v.Str == typeClassic {
		return v.Str
	}
	// With one copy, one stopped node would refuse the delayed messages of all others. RabbitMQ's
	// plugin does not, so its applications ask for no type.
	if x.Type == exchange.Delayed && upgrade.ReplicatedDelays.In(s) {
		return typeQuorum
	}
	return b.queueTypeBy(s, x.VHost)
}

// ReplicatesStores reports whether the durable exchange x would get replicated stores if it were
// declared now.
func (b *Broker) ReplicatesStores(x *meta.Exchange) bool {
	args, _ := wire.ParseTable(x.Arguments) // checked when it was declared
	return b.storeType(b.State(), x, b.Policies(x.VHost).ForExchange(x.Name, x.Type), args) == typeQuorum
}

// ConvertExchange gives the stores of an exchange the type quorum or classic, with their content,
// while clients use the exchange. Errors are those of ConvertQueue. After an error one of two
// stores may be converted; another call does the rest.
func (a *Access) ConvertExchange(ctx context.Context, name, kind string) error {
	r := resource{kindExchange, CleanName(name), a.vhost}
	if err := a.check(auth.Configure, r); err != nil {
		return err
	}
	x, err := a.broker.finder.needExchange(r)
	if err != nil {
		return err
	}
	stores := a.broker.State().Stores(x)
	switch {
	case kind != typeQuorum && kind != typeClassic:
		return errPrecondition("%s cannot be converted to type '%s', only to 'quorum' or 'classic'", r, kind)
	case len(stores) == 0:
		return errPrecondition("%s keeps no delayed messages, history or deduplication keys, so there is nothing to convert", r)
	case !x.Durable && kind == typeQuorum:
		return errPrecondition("%s is not durable, so its state cannot have copies", r)
	}
	for _, q := range stores {
		if err := a.convertStore(ctx, q, kind); err != nil {
			return err
		}
	}
	return nil
}

// convertStore gives one store of a durable exchange the type quorum or classic.
func (a *Access) convertStore(ctx context.Context, q *meta.Queue, kind string) error {
	b := a.broker
	switch kind {
	case q.StorageType():
		return nil
	case typeClassic:
		return b.leaders.Return(ctx, q.VHost, q.Name)
	}
	name, _ := q.StoreOf()
	r, x := resource{kindExchange, name, q.VHost}, b.State().Exchange(q.VHost, name)
	if x == nil {
		return errNotFound(r)
	}
	if err := b.State().Require(meta.FeatureStores); err != nil {
		return errPrecondition("the state of %s cannot have copies yet: %v", r, err)
	}
	args, err := storedArguments(x.Arguments, r)
	if err != nil {
		return err
	}
	return a.replicate(ctx, r, q, b.groupSizeBy(b.Policies(x.VHost).ForExchange(x.Name, x.Type), args))
}

// DelayedMessages returns the number of messages that x holds back, on whichever node.
func (b *Broker) DelayedMessages(x *meta.Exchange) (int64, error) {
	q := b.State().AnyQueue(x.VHost, x.StoreName())
	if q == nil || q.Role() == meta.RoleHistory {
		return 0, nil
	}
	s, err := b.engines.handle(q).Status()
	return int64(s.Held()), err
}
