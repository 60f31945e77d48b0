package admin

import (
	"context"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// exchangeCounts holds message counts, summed over nodes, of the exchanges with any traffic, and of
// those that delay messages.
type exchangeCounts map[exchangeName]*adminv1.Exchange

type exchangeName struct{ vhost, name string }

// addTraffic adds the counts and rates of from, which may be nil, to those of x.
func addTraffic(x, from *adminv1.Exchange) *adminv1.Exchange {
	x.Messages, x.Rates = rates.Sum(x.Messages, from.GetMessages()), rates.Sum(x.Rates, from.GetRates())
	if from != nil && from.MessagesDelayed != nil { // two nodes may report the same messages during a move
		x.MessagesDelayed = new(max(x.GetMessagesDelayed(), from.GetMessagesDelayed()))
	}
	return x
}

// exchangeCounts sums the traffic of a vhost ("" for all) over all nodes, or only the local one.
func (svc *exchangeService) exchangeCounts(ctx context.Context, vhost string, local bool) exchangeCounts {
	c := make(exchangeCounts)
	for t := range svc.broker.ExchangeTraffic() {
		if vhost == "" || t.VHost == vhost {
			c[exchangeName{t.VHost, t.Name}] = &adminv1.Exchange{Messages: rates.Show(rates.ExchangeCounts(t)), Rates: svc.meter.OfExchange(t.VHost, t.Name)}
		}
	}
	for q, st := range svc.broker.DelayStores {
		exchange, _ := q.StoreOf()
		name := exchangeName{q.VHost, exchange}
		c[name] = addTraffic(&adminv1.Exchange{MessagesDelayed: new(uint64(st.Held()))}, c[name])
	}
	if local {
		return c
	}
	answers, _ := gather(ctx, svc.peers, func(ctx context.Context, conn grpc.ClientConnInterface) ([]*adminv1.Exchange, error) {
		in := &adminv1.ListExchangesRequest{Vhost: vhost, LocalOnly: true, WithMessages: true}
		return paging.All(ctx, adminv1.NewExchangeServiceClient(conn).ListExchanges, in,
			(*adminv1.ListExchangesResponse).GetExchanges, grpc.MaxCallRecvMsgSize(maxAnswer))
	})
	for _, list := range answers {
		for _, x := range list {
			name := exchangeName{x.GetVhost(), x.GetName()}
			c[name] = addTraffic(x, c[name])
		}
	}
	return c
}

// countExchange adds the exchange's traffic, and its history if requested, to out.
func (svc *exchangeService) countExchange(ctx context.Context, out *adminv1.GetExchangeResponse, r *adminv1.GetExchangeRequest) {
	out.Exchange.Messages = rates.Show(rates.ExchangeCounts(svc.broker.TrafficOf(r.GetVhost(), r.GetName())))
	out.Exchange.Rates = svc.meter.OfExchange(r.GetVhost(), r.GetName())
	if x := svc.broker.State().Exchange(r.GetVhost(), r.GetName()); x != nil {
		for _, q := range svc.broker.State().Stores(x) {
			if g := svc.broker.Gauge(q.ID); g != nil && q.Role() == meta.RoleDelay {
				out.Exchange.MessagesDelayed = new(uint64(g.Counters().Held()))
			}
		}
	}
	if r.GetWithHistory() {
		out.Histories = append(histories(svc.meter.ExchangeHistory(r.GetVhost(), r.GetName())), svc.meter.LostHistories()...)
	}
	if !r.GetLocalOnly() {
		in := &adminv1.GetExchangeRequest{Vhost: r.GetVhost(), Name: r.GetName(), WithHistory: r.GetWithHistory(), LocalOnly: true}
		answers, _ := askPeers(ctx, svc.peers, adminv1.NewExchangeServiceClient, adminv1.ExchangeServiceClient.GetExchange, in)
		for _, one := range answers {
			addTraffic(out.Exchange, one.GetExchange())
			out.Histories = append(out.Histories, one.GetHistories()...)
		}
	}
}

func histories(samples []*adminv1.Sample) []*adminv1.History {
	if len(samples) == 0 {
		return nil
	}
	return []*adminv1.History{{Samples: samples}}
}
