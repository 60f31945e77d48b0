package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// checkExchangeType refuses types that do not exist. The admin API maps its code to an invalid
// argument; AMQP clients get 406.
func checkExchangeType(name string) error {
	switch {
	case name == "":
		return wire.Errorf(wire.CommandInvalid, "invalid exchange type ''")
	case exchange.Lookup(name) != nil:
		return nil
	}
	return wire.Errorf(wire.CommandInvalid, "unknown exchange type '%s'", name)
}

func checkNotDefault(name string) error {
	if name == "" {
		return errDefaultExchange
	}
	return nil
}

// DeclareExchange implements exchange.declare (docs/behaviour.md 3.2 to 3.4). A redeclare changes
// nothing and does not block, except in an outage; see renew.
func (a *Access) DeclareExchange(s ExchangeSpec) error {
	s.Name = CleanName(s.Name)
	r := resource{kindExchange, s.Name, a.vhost}
	if s.Passive {
		return a.passiveExchange(r)
	}
	if err := cmp.Or(checkExchangeType(s.Type), checkNotDefault(s.Name)); err != nil {
		return err
	}
	if err := a.check(auth.Configure, r); err != nil {
		return err
	}
	if x := a.State().Exchange(a.vhost, s.Name); x != nil {
		if err := a.redeclareExchange(x, &s); err != nil || a.renew(x) {
			return err
		}
	}
	if err := a.checkNewExchange(r, &s); err != nil {
		return err
	}
	done, err := a.reserveExchange(r)
	if err != nil {
		return err
	}
	defer done()
	if !a.broker.hasObjectRoom(a.vhost) {
		return errPrecondition("cannot declare exchange '%s': "+shareUsedUp, r.name, a.vhost)
	}
	result, err := a.proposeExchange(a.newExchange(&s), s.Arguments)
	if err != nil {
		return clientError(err, r)
	}
	// Another client may have declared it first.
	return a.redeclareExchange(result.Exchange, &s)
}

// LeaseExchange is where clients publish to extend a lease. Their channels handle those messages, so
// the exchange is in no metadata, listing or export.
const LeaseExchange = "amq.lease"

func (a *Access) passiveExchange(r resource) error {
	if r.name == LeaseExchange {
		return nil
	}
	if err := checkNotDefault(r.name); err != nil {
		return err
	}
	if err := a.checkAny(r); err != nil {
		return err
	}
	return a.FindExchange(r.name)
}

// checkNewExchange makes the checks that a redeclare skips.
func (a *Access) checkNewExchange(r resource, s *ExchangeSpec) error {
	if reserved(s.Name) {
		return errReserved(r)
	}
	if err := checkArguments(r, s.Arguments, policy.ExchangeArguments...); err != nil {
		return err
	}
	if err := exchange.Lookup(s.Type).CheckExchange(s.Arguments); err != nil {
		return err
	}
	return a.checkTarget(r, s.Arguments, alternateExchange)
}

// checkTarget checks the optional argument key, which names an exchange that r passes messages to.
// The user must be allowed to read from r and to write to that exchange.
func (a *Access) checkTarget(r resource, args wire.Table, key string) error {
	v, ok := args.Get(key)
	if !ok {
		return nil
	}
	if v.Kind != wire.KindString {
		return errBadArgument(key, "invalid type '%s' for arg '%s' in %s", v.Kind, key, r)
	}
	if err := a.check(auth.Read, r); err != nil {
		return err
	}
	return a.check(auth.Write, resource{kindExchange, v.Str, a.vhost})
}

func (a *Access) newExchange(s *ExchangeSpec) meta.Exchange {
	x := meta.Exchange{
		VHost:      a.vhost,
		Name:       s.Name,
		Type:       s.Type,
		Durable:    s.Durable,
		AutoDelete: s.AutoDelete,
		Internal:   s.Internal,
		Arguments:  s.Arguments.Encode(),
		Creator:    a.user.Name,
		ManagedBy:  s.ManagedBy,
	}
	if x.Type == exchange.Delayed || x.Type == exchange.RecentHistory {
		x.Leader = a.broker.leaders.Place(a.State(), false).Node
	}
	if exchangeDeduplication(x.Arguments) != nil {
		x.Sequencer = a.broker.leaders.Place(a.State(), false).Node
	}
	return x
}

// addSequencers adds a sequencer, the hidden queue that drops duplicates, to deduplicating
// exchanges declared by releases without one. Until all nodes support sequencers, those exchanges
// pass duplicates.
func (b *Broker) addSequencers(ctx context.Context) {
	var list []meta.DeclareExchange
	for x := range b.State().Exchanges() {
		if x.Sequencer == "" && x.Durable && exchangeDeduplication(x.Arguments) != nil {
			sequenced := *x
			sequenced.Sequencer = b.opts.NodeID
			list = append(list, meta.DeclareExchange{Exchange: sequenced})
		}
	}
	for _, c := range list {
		if _, err := b.cluster.ProposeAs(ctx, "", c); err != nil {
			b.log.Warn("an exchange does not drop repetitions yet", "vhost", c.Exchange.VHost, "exchange", c.Exchange.Name, "error", err)
		}
	}
}

// DeleteExchange implements exchange.delete (docs/behaviour.md 3.5). It is idempotent.
func (a *Access) DeleteExchange(name string, ifUnused bool) error {
	r := resource{kindExchange, CleanName(name), a.vhost}
	if err := checkNotDefault(r.name); err != nil {
		return err
	}
	if reserved(r.name) {
		return errAccessRefused(fmt.Sprintf("deletion of system %s not allowed", r))
	}
	if err := a.check(auth.Configure, r); err != nil {
		return err
	}
	x, err := a.lookUpExchange(r)
	if x == nil {
		return err
	}
	_, err = a.propose(meta.DeleteExchange{VHost: a.vhost, Name: r.name, IfUnused: ifUnused, Shelve: a.ExchangeUndoAge(x).Milliseconds()})
	if errors.Is(err, meta.ErrNoExchange) { // another delete was faster
		return a.broker.finder.catchUp(r)
	}
	return clientError(err, r)
}
