package admin

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// exchangeService implements adminv1.ExchangeServiceServer.
type exchangeService struct {
	adminv1.UnsafeExchangeServiceServer
	broker *cluster.Broker
	meter  *rates.Meter
	peers  *peers
}

func (svc *exchangeService) ListExchanges(ctx context.Context, r *adminv1.ListExchangesRequest) (*adminv1.ListExchangesResponse, error) {
	p, f, err := readList(r)
	if err != nil {
		return nil, err
	}
	s := svc.broker.State()
	sees := callerOf(ctx).visible(monitoring)
	counts := svc.exchangeCounts(ctx, r.GetVhost(), r.GetLocalOnly())
	match := func(x *meta.Exchange) bool {
		return f.match(x.Name) && (r.GetType() == "" || x.Type == r.GetType()) && sees(x.VHost) &&
			(!r.GetWithMessages() || counts[exchangeName{x.VHost, x.Name}] != nil)
	}
	list, next, total := take(p, func(yield func(string, *meta.Exchange) bool) {
		for v := range s.VHosts() {
			if r.GetVhost() != "" && v.Name != r.GetVhost() {
				continue
			}
			if x := defaultExchange(v.Name); match(x) && !yield(keyOf(x.VHost, x.Name), x) {
				return
			}
			for x := range s.ExchangesIn(v.Name) {
				if match(x) && !yield(keyOf(x.VHost, x.Name), x) {
					return
				}
			}
		}
	})
	out := &adminv1.ListExchangesResponse{NextPageToken: next, TotalSize: total, Revision: revisionOf(s)}
	for _, x := range list {
		out.Exchanges = append(out.Exchanges, addTraffic(svc.exchangeOf(s, x), counts[exchangeName{x.VHost, x.Name}]))
	}
	return out, f.err
}

// defaultExchange returns a vhost's default exchange, which is not stored in the metadata.
func defaultExchange(vhost string) *meta.Exchange {
	return &meta.Exchange{VHost: vhost, Type: exchange.Direct, Durable: true}
}

func exchangeDefinition(x *meta.Exchange) *adminv1.Exchange {
	return &adminv1.Exchange{Vhost: text(x.VHost), Name: text(x.Name), Type: text(x.Type), Durable: x.Durable, AutoDelete: x.AutoDelete,
		Internal: x.Internal, Arguments: Fields(x.Arguments), Owner: text(x.ManagedBy)}
}

func (svc *exchangeService) exchangeOf(s *meta.State, x *meta.Exchange) *adminv1.Exchange {
	out := exchangeDefinition(x)
	svc.describeStores(out, s.Stores(x))
	if x.Name != "" {
		for range s.BindingsFrom(x.VHost, x.Name) {
			out.Bindings++
		}
		effective := svc.broker.Policies(x.VHost).ForExchange(x.Name, x.Type)
		out.Policy = text(effective.Policy)
	}
	return out
}

func (svc *exchangeService) GetExchange(ctx context.Context, r *adminv1.GetExchangeRequest) (*adminv1.GetExchangeResponse, error) {
	s := svc.broker.State()
	if s.VHost(r.GetVhost()) == nil {
		return nil, toStatus(noVHost(r.GetVhost()))
	}
	x := s.Exchange(r.GetVhost(), r.GetName())
	if r.GetName() == "" {
		x = defaultExchange(r.GetVhost())
	}
	if x == nil {
		return nil, toStatus(&meta.NameError{Err: meta.ErrNoExchange, VHost: r.GetVhost(), Name: r.GetName()})
	}
	out := &adminv1.GetExchangeResponse{Exchange: svc.exchangeOf(s, x)}
	var settings []cluster.Setting
	if r.GetName() != "" {
		settings, _ = svc.broker.EffectiveSettings(nil, x)
	}
	out.Settings = settingsOf(svc.broker.WithKeepSetting(settings, x))
	svc.countExchange(ctx, out, r)
	return out, nil
}

func (svc *exchangeService) DeclareExchange(ctx context.Context, r *adminv1.DeclareExchangeRequest) (*adminv1.DeclareExchangeResponse, error) {
	x := r.GetExchange()
	if x == nil {
		return nil, violation("exchange", "want an exchange")
	}
	if err := checkShort("exchange.name", x.GetName()); err != nil {
		return nil, err
	}
	if exchange.Lookup(x.GetType()) == nil && x.GetType() != exchange.Delayed {
		return nil, violation("exchange.type", "got %q, want one of %v", x.GetType(), exchange.Names())
	}
	args, err := tableOf("exchange.arguments", x.GetArguments())
	if err != nil {
		return nil, err
	}
	access, err := act(ctx, svc.broker, x.GetVhost())
	if err != nil {
		return nil, err
	}
	existed := svc.broker.State().Exchange(x.GetVhost(), x.GetName()) != nil
	err = access.DeclareExchange(cluster.ExchangeSpec{Name: x.GetName(), Type: x.GetType(), Durable: x.GetDurable(),
		AutoDelete: x.GetAutoDelete(), Internal: x.GetInternal(), Arguments: args})
	return &adminv1.DeclareExchangeResponse{Created: !existed}, toStatus(err)
}

// defaultExchangeText matches the error that AMQP clients get.
const defaultExchangeText = "ACCESS_REFUSED - operation not permitted on the default exchange"

func (svc *exchangeService) DeleteExchange(ctx context.Context, r *adminv1.DeleteExchangeRequest) (*adminv1.DeleteExchangeResponse, error) {
	if r.GetName() == "" {
		return nil, violation("name", "want the name of an exchange: %s", defaultExchangeText)
	}
	if r.GetForever() {
		ctx = cluster.Forever(ctx)
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	x := svc.broker.State().Exchange(r.GetVhost(), r.GetName())
	if x == nil {
		return nil, toStatus(&meta.NameError{Err: meta.ErrNoExchange, VHost: r.GetVhost(), Name: r.GetName()})
	}
	out := &adminv1.DeleteExchangeResponse{}
	if access.ExchangeUndoAge(x) > 0 && !warnIfShort(ctx, svc.broker) {
		out.KeptSince = timestamppb.New(access.Clock().Time())
	}
	return out, toStatus(access.DeleteExchange(r.GetName(), r.GetIfUnused()))
}
