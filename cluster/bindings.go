package cluster

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// BindExchange implements exchange.bind (docs/behaviour.md 4). It is idempotent.
func (a *Access) BindExchange(s BindingSpec) error {
	return a.bind(a.binding(meta.ToExchange, s), s.Arguments)
}

// UnbindExchange implements exchange.unbind. It is idempotent.
func (a *Access) UnbindExchange(s BindingSpec) error { return a.unbind(a.binding(meta.ToExchange, s)) }

// BindQueue implements queue.bind (docs/behaviour.md 4). It is idempotent.
func (a *Access) BindQueue(s BindingSpec) error {
	return a.bind(a.binding(meta.ToQueue, s), s.Arguments)
}

// UnbindQueue implements queue.unbind. It is idempotent.
func (a *Access) UnbindQueue(s BindingSpec) error { return a.unbind(a.binding(meta.ToQueue, s)) }

func (a *Access) binding(kind meta.DestinationKind, s BindingSpec) *meta.Binding {
	return &meta.Binding{
		VHost:           a.vhost,
		Source:          CleanName(s.Source),
		Destination:     CleanName(s.Destination),
		DestinationKind: kind,
		RoutingKey:      s.RoutingKey,
		Arguments:       s.Arguments.Encode(),
	}
}

// Same reports whether two bindings to queues are one and the same in the metadata.
func (s BindingSpec) Same(other BindingSpec) bool {
	var a Access
	return bytes.Equal(a.binding(meta.ToQueue, s).Key(), a.binding(meta.ToQueue, other).Key())
}

func destination(b *meta.Binding) resource {
	if b.DestinationKind == meta.ToExchange {
		return resource{kindExchange, b.Destination, b.VHost}
	}
	return resource{kindQueue, b.Destination, b.VHost}
}

// checkEnds checks names and permissions, for bind and unbind alike.
func (a *Access) checkEnds(b *meta.Binding) error {
	to := destination(b)
	if to.kind == kindQueue && strings.HasPrefix(to.name, replyToPrefix) {
		return errAccessRefused("cannot bind or unbind to a volatile (direct reply-to) queue")
	}
	if err := a.check(auth.Write, to); err != nil {
		return err
	}
	if b.Source == "" || to.kind == kindExchange && to.name == "" {
		return errDefaultExchange
	}
	return a.CheckSubscribe(b.Source, b.RoutingKey)
}

// CheckSubscribe returns 403 unless the user may read an exchange by a binding with this key.
func (a *Access) CheckSubscribe(exchange, key string) error {
	if err := a.check(auth.Read, resource{kindExchange, CleanName(exchange), a.vhost}); err != nil {
		return err
	}
	if a.user.Elevated() || !a.user.RestrictsTopics() {
		return nil
	}
	return a.checkTopic(auth.Read, CleanName(exchange), []byte(key))
}

func (a *Access) bind(b *meta.Binding, args wire.Table) error {
	if err := a.checkEnds(b); err != nil {
		return err
	}
	to := destination(b)
	x, q, err := a.ends(b)
	if err != nil {
		return err
	}
	queueType := ""
	if q != nil {
		queueType = q.Type
	}
	if err := checkBindingTo(x, b.RoutingKey, args, queueType); err != nil {
		return err
	}
	if q != nil {
		if err := a.checkExclusive(q); err != nil {
			return err
		}
	}
	if err := a.checkSecondKey(b, q); err != nil {
		return err
	}
	if a.State().Binding(b) != nil {
		if a.draft == nil {
			a.endRenewal(x, b)
			a.broker.finder.waitAllApplied()
		}
		return nil
	}
	if err := CheckBindingCost(a.State(), x, b); err != nil && (a.ctx == nil || !Restores(a.ctx)) {
		return err
	}
	if !a.broker.hasObjectRoom(a.vhost) {
		return errPrecondition("cannot bind '%s': "+shareUsedUp, to.name, a.vhost)
	}
	result, err := a.propose(meta.Bind{Binding: *b})
	if err == nil && result.Created && x.Type == exchange.RecentHistory && a.draft == nil {
		err = a.broker.replayHistory(b)
	}
	return clientError(err, to)
}

// ends returns the source of b, and its destination if that is a queue. Errors: 404, 541.
func (a *Access) ends(b *meta.Binding) (x *meta.Exchange, q *meta.Queue, err error) {
	from, to := resource{kindExchange, b.Source, a.vhost}, destination(b)
	x, err = a.lookUpExchange(from)
	if x == nil {
		return nil, nil, cmp.Or(err, errNotFound(from))
	}
	if to.kind == kindExchange {
		if other, err := a.lookUpExchange(to); other == nil {
			return nil, nil, cmp.Or(err, errNotFound(to))
		}
		return x, nil, nil
	}
	q, err = a.lookUpQueue(to)
	if q == nil {
		return nil, nil, cmp.Or(err, errNotFound(to))
	}
	return x, q, nil
}

// checkSecondKey checks the topic permission for the further key that a binding to a queue of MQTT
// has. Only the routes know that key, so they must have both ends already.
func (a *Access) checkSecondKey(b *meta.Binding, q *meta.Queue) error {
	if a.user.Elevated() || !a.user.RestrictsTopics() {
		return nil
	}
	if a.draft != nil && q != nil && q.Role() != meta.RoleOrdinary {
		if s := a.broker.State(); s.Queue(b.VHost, q.Name) == nil || s.Exchange(b.VHost, b.Source) == nil {
			return errAccessRefused(fmt.Sprintf("user '%s' can bind %s only once both ends exist", a.user.Name, destination(b)))
		}
	}
	if second := a.broker.SecondKey(b); second != "" {
		return a.checkTopic(auth.Read, b.Source, []byte(second))
	}
	return nil
}

// checkBindingTo applies the rules of x's exchange type to a binding. queueType is empty if the
// destination is an exchange.
func checkBindingTo(x *meta.Exchange, key string, args wire.Table, queueType string) error {
	t := exchange.TypeOf(x.Type, x.Arguments)
	if t == nil {
		return nil
	}
	if err := t.CheckBinding(key, args); err != nil {
		return err
	}
	return t.CheckDestination(queueType)
}

func (a *Access) unbind(b *meta.Binding) error {
	if err := a.checkEnds(b); err != nil {
		return err
	}
	state := a.State()
	if state.Binding(b) == nil {
		if a.draft != nil {
			return nil
		}
		if err := a.broker.finder.catchUp(destination(b)); err != nil {
			return err
		}
		if state = a.broker.State(); state.Binding(b) == nil {
			return nil
		}
	}
	// RabbitMQ looks at the owner of the queue only once it has found the binding.
	if b.DestinationKind == meta.ToQueue {
		if q := state.Queue(a.vhost, b.Destination); q != nil {
			if err := a.checkExclusive(q); err != nil {
				return err
			}
		}
	}
	_, err := a.propose(meta.Unbind{Binding: *b})
	return clientError(err, destination(b))
}
