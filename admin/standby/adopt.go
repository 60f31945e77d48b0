package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
)

// adopt is the primary's side of a queueSender's round.
func (s *Service) adopt(ctx context.Context, p *pair, r *request, a *reply) error {
	if why := s.alarm(); why != "" {
		return status.Error(codes.Unavailable, why)
	}
	l, parcels, sources := s.resolverOf(r), map[uint64]*parcel{}, map[uint64]uint64{}
	if err := l.declareRoutes(ctx); err != nil {
		return err
	}
	a.Receipts = map[uint64]*receipt{}
	for id, q := range r.Queues {
		switch own, err := l.queue(ctx, *q); {
		case errors.Is(err, errTenantGone): // an earlier release goes by Taken
			a.Receipts[id] = &receipt{Unwanted: true, Taken: r.Parcels[id].Content.count()}
		case err != nil:
			a.Receipts[id] = &receipt{Failure: textOf(err)}
		case r.Letters.Needed[id] && s.destroysExpired(own):
			a.Receipts[id] = &receipt{Failure: "they would expire without a dead-letter exchange: set the policy that gives the queue one"}
		default:
			parcels[own], sources[own] = r.Parcels[id], id
		}
	}
	for own, done := range s.deliver(ctx, opAdopt, p.Revision, parcels) {
		a.Receipts[sources[own]] = done
	}
	a.Differences = l.detours()
	return nil
}

// queue returns the ID of the queue for the messages of q, and declares it if need be.
func (l *vhostResolver) queue(ctx context.Context, q meta.Queue) (uint64, error) {
	v, err := l.vhost(ctx, q.VHost)
	if err != nil {
		return 0, err
	}
	if q.VHost != v.Name {
		q.VHost, q.ManagedBy = v.Name, "" // as in place
	}
	if exchange, store := q.StoreOf(); store {
		err = fmt.Errorf("declare the exchange '%s' in vhost '%s' with its bindings there", exchange, v.Name)
	} else if homeOf(l.s.broker.State(), &q).id == 0 {
		err = l.s.broker.DeclareLike(ctx, &q)
	}
	state := l.s.broker.State()
	own := state.AnyQueue(q.VHost, q.Name)
	switch {
	case own == nil || !state.HasVHost(v):
		return 0, cmp.Or(err, queue.ErrGone)
	case own.RetainsNothing(): // no subscriber would ask it
		return own.ID, l.s.proposer(ctx)(meta.SetQueueArguments{ID: own.ID})
	}
	return own.ID, nil
}

func (s *Service) proposer(ctx context.Context) func(meta.Command) error {
	return func(c meta.Command) error {
		_, err := s.broker.Cluster().Propose(ctx, c)
		return err
	}
}

// restore adds the standby's definitions that this primary has lost. It changes none that exists.
func (s *Service) restore(ctx context.Context, r *request, a *reply) error {
	theirs, err := r.Definitions.Apply(nil)
	if err != nil {
		return err
	}
	l, before := s.resolverOf(r), s.broker.State()
	var missing []meta.Entity
	stores := map[meta.Entity][]*meta.Queue{}
	for _, lost := range lostDefinitions(theirs, r) {
		e, err := l.place(ctx, lost)
		if err != nil {
			return err
		} else if e == nil {
			continue
		}
		switch own := before.Namesake(e); {
		case same(e, own):
		case own != nil, grantsToStranger(e, theirs, before):
			a.Differences = append(a.Differences, describe(e))
		default:
			missing, stores[e] = append(missing, e), copiesOf(theirs, lost)
		}
	}
	a.Differences = append(l.detours(), a.Differences...)
	a.Differences = andMore(firstFew(a.Differences), len(a.Differences)-maxDifferences)
	if err := s.createAll(ctx, missing, stores); err != nil { // an error would travel without the list
		a.Unfinished = textOf(err)
	}
	for _, e := range missing {
		if s.broker.State().Namesake(e) != nil {
			a.Restored = append(a.Restored, describe(e))
			s.log.Info("a hand-back has restored a definition", "definition", describe(e))
		}
	}
	return nil
}

// createAll adds definitions as one change if it can, because the queues of a primary act on a limit at once.
func (s *Service) createAll(ctx context.Context, list []meta.Entity, stores map[meta.Entity][]*meta.Queue) error {
	d := s.broker.NewDraft(s.broker.State(), nil)
	for _, e := range list {
		if d.State().Namesake(e) != nil {
			continue
		}
		if err := unlessMissing(create(ctx, d, e, stores[e])); err != nil { // a binding may have lost an end
			return err
		}
	}
	return d.CommitCopies(ctx, s.proposer(ctx))
}

// andMore ends a list with the number of the entries that it leaves out, if any.
func andMore(list []string, n int) []string {
	if n <= 0 {
		return list
	}
	return append(slices.Clip(list), fmt.Sprintf("and %d more", n))
}

func firstFew(list []string) []string { return list[:min(len(list), maxDifferences)] }

// lostDefinitions returns what r asks to restore: its queues and their routes, and with WentBack all else
// too. Stores come with their exchanges.
func lostDefinitions(theirs *meta.State, r *request) []meta.Entity {
	routes := routesOf(theirs, slices.Collect(maps.Values(r.Queues)))
	return slices.DeleteFunc(theirs.Lacking(new(meta.State), meta.ThroughStandby, same), func(e meta.Entity) bool {
		switch e := e.(type) {
		case *meta.Queue:
			_, store := e.StoreOf()
			return store || r.Queues[e.ID] == nil
		case *meta.Exchange:
			if e.BuiltIn() {
				return true
			}
		}
		return !r.WentBack && !routes[e]
	})
}

// routesOf returns the bindings and exchanges of s that can go with some queues.
func routesOf(s *meta.State, queues []*meta.Queue) map[meta.Entity]bool {
	found := map[meta.Entity]bool{}
	var addTo func(vhost string, kind meta.DestinationKind, name string)
	addTo = func(vhost string, kind meta.DestinationKind, name string) {
		for b := range s.BindingsTo(vhost, kind, name) {
			found[b] = true
			if x := s.Exchange(vhost, b.Source); x != nil && x.AutoDelete && !found[x] {
				found[x] = true
				addTo(vhost, meta.ToExchange, x.Name)
			}
		}
	}
	for _, q := range queues {
		exchange, store := q.StoreOf()
		if !store {
			addTo(q.VHost, meta.ToQueue, q.Name)
			continue
		}
		found[s.Exchange(q.VHost, exchange)] = true
		addTo(q.VHost, meta.ToExchange, exchange)
		for b := range s.BindingsFrom(q.VHost, exchange) {
			found[b] = true
		}
	}
	return found
}

// place returns a definition of the sender as it applies in this cluster, or nil if it does not. A vhost
// with another name gets no rights and no rules.
func (l *vhostResolver) place(ctx context.Context, entity meta.Entity) (meta.Entity, error) {
	name := vhostOf(entity)
	if name == "" {
		return entity, nil
	}
	v, err := l.vhost(ctx, name)
	if errors.Is(err, errTenantGone) {
		return nil, nil
	} else if err != nil || v.Name == name {
		return entity, err
	}
	switch e := entity.(type) { // no file of an owner lists the other vhost
	case *meta.Exchange:
		moved := *e
		moved.VHost, moved.ManagedBy = v.Name, ""
		return &moved, nil
	case *meta.Queue:
		moved := *e
		moved.VHost, moved.ManagedBy = v.Name, ""
		return &moved, nil
	case *meta.Binding:
		moved := *e
		moved.VHost, moved.ManagedBy = v.Name, ""
		return &moved, nil
	}
	return nil, nil
}

// grantsToStranger reports whether e is the permission of a user whose name may be another's in own.
func grantsToStranger(e meta.Entity, theirs, own *meta.State) bool {
	p, ok := e.(*meta.Permission)
	return ok && own.User(p.User) != nil && !same(theirs.User(p.User), own.User(p.User))
}

// adoptNames raises the stored offsets and the publishers of s to those of h. They apply only if all
// messages have their former offsets.
func adoptNames(s *stream.Stream, h *streamHolding) error {
	own, err := holdStream(s)
	if err != nil || own.Next != h.Next {
		return err
	}
	maps.DeleteFunc(h.Names, func(n name, v value) bool {
		has, ok := own.Names[n]
		return ok && has.Value >= v.Value
	})
	return applyNames(s, h.Names)
}
