package admin

import (
	"cmp"
	"context"
	"iter"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// bindingService implements adminv1.BindingServiceServer.
type bindingService struct {
	adminv1.UnsafeBindingServiceServer
	broker *cluster.Broker
}

// bindingSource returns the narrowest index that holds the requested bindings.
func bindingSource(s *meta.State, r *adminv1.ListBindingsRequest) iter.Seq[*meta.Binding] {
	switch {
	case r.GetVhost() == "":
		return s.Bindings()
	case r.Source != nil:
		return s.BindingsFrom(r.GetVhost(), r.GetSource())
	}
	return s.BindingsIn(r.GetVhost())
}

func (svc *bindingService) ListBindings(ctx context.Context, r *adminv1.ListBindingsRequest) (*adminv1.ListBindingsResponse, error) {
	s := svc.broker.State()
	sees := callerOf(ctx).visible(monitoring)
	match := func(f *filter, b *meta.Binding) bool {
		switch {
		case r.Source != nil && b.Source != r.GetSource(), r.GetDestination() != "" && b.Destination != r.GetDestination():
			return false
		case r.GetDestinationType() == adminv1.DestinationType_DESTINATION_TYPE_QUEUE && b.DestinationKind != meta.ToQueue,
			r.GetDestinationType() == adminv1.DestinationType_DESTINATION_TYPE_EXCHANGE && b.DestinationKind != meta.ToExchange:
			return false
		}
		return f.match(b.Destination) && sees(b.VHost)
	}
	list, next, total, err := takeMatching(r, bindingSource(s, r), match, bindingKey, bindingOf)
	return &adminv1.ListBindingsResponse{Bindings: list, NextPageToken: next, TotalSize: total, Revision: revisionOf(s)}, err
}

// bindingKey sorts as the metadata does. It ends with a digest of the arguments, so that a page
// token can tell apart bindings that differ in nothing else.
func bindingKey(b *meta.Binding) string { return string(b.Key()) }

func bindingOf(b *meta.Binding) *adminv1.Binding {
	to := adminv1.DestinationType_DESTINATION_TYPE_QUEUE
	if b.DestinationKind == meta.ToExchange {
		to = adminv1.DestinationType_DESTINATION_TYPE_EXCHANGE
	}
	return &adminv1.Binding{Vhost: text(b.VHost), Source: text(b.Source), Destination: text(b.Destination), DestinationType: to,
		RoutingKey: text(b.RoutingKey), Arguments: Fields(b.Arguments), Owner: text(b.ManagedBy)}
}

func readBinding(b *adminv1.Binding) (spec cluster.BindingSpec, kind meta.DestinationKind, err error) {
	if b == nil {
		return spec, kind, violation("binding", "want a binding")
	}
	if err := cmp.Or(checkShort("binding.source", b.GetSource()), checkShort("binding.destination", b.GetDestination()),
		checkShort("binding.routing_key", b.GetRoutingKey())); err != nil {
		return spec, kind, err
	}
	if b.GetSource() == "" {
		return spec, kind, violation("binding.source", "want the name of an exchange: %s", defaultExchangeText)
	}
	if b.GetDestinationType() == adminv1.DestinationType_DESTINATION_TYPE_EXCHANGE {
		kind = meta.ToExchange
	}
	spec = cluster.BindingSpec{Source: b.GetSource(), Destination: b.GetDestination(), RoutingKey: b.GetRoutingKey()}
	spec.Arguments, err = tableOf("binding.arguments", b.GetArguments())
	return spec, kind, err
}

// findBinding returns the stored binding that equals spec, ignoring integer widths, or nil.
func findBinding(s *meta.State, vhost string, spec *cluster.BindingSpec, kind meta.DestinationKind) *meta.Binding {
	want := meta.Binding{VHost: vhost, Source: spec.Source, Destination: spec.Destination, DestinationKind: kind,
		RoutingKey: spec.RoutingKey, Arguments: spec.Arguments.Encode()}
	if b := s.Binding(&want); b != nil {
		return b
	}
	shown := bindingOf(&want).String()
	for b := range s.BindingsFrom(vhost, spec.Source) {
		if b.Destination == spec.Destination && b.DestinationKind == kind && b.RoutingKey == spec.RoutingKey && bindingOf(b).String() == shown {
			return b
		}
	}
	return nil
}

func (svc *bindingService) DeclareBinding(ctx context.Context, r *adminv1.DeclareBindingRequest) (*adminv1.DeclareBindingResponse, error) {
	spec, kind, err := readBinding(r.GetBinding())
	if err != nil {
		return nil, err
	}
	vhost := r.GetBinding().GetVhost()
	access, err := act(ctx, svc.broker, vhost)
	if err != nil {
		return nil, err
	}
	existed := findBinding(svc.broker.State(), vhost, &spec, kind) != nil
	if !existed {
		if kind == meta.ToExchange {
			err = access.BindExchange(spec)
		} else {
			err = access.BindQueue(spec)
		}
	}
	return &adminv1.DeclareBindingResponse{Created: !existed}, toStatus(err)
}

func (svc *bindingService) DeleteBinding(ctx context.Context, r *adminv1.DeleteBindingRequest) (*adminv1.DeleteBindingResponse, error) {
	spec, kind, err := readBinding(r.GetBinding())
	if err != nil {
		return nil, err
	}
	vhost := r.GetBinding().GetVhost()
	access, err := act(ctx, svc.broker, vhost)
	if err != nil {
		return nil, err
	}
	stored := findBinding(svc.broker.State(), vhost, &spec, kind)
	if stored != nil {
		spec.Arguments = tableIn(stored.Arguments)
	}
	if kind == meta.ToExchange {
		err = access.UnbindExchange(spec)
	} else {
		err = access.UnbindQueue(spec)
	}
	return &adminv1.DeleteBindingResponse{Deleted: stored != nil}, toStatus(err)
}
