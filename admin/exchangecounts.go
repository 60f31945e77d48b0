package admin

import (
	"context"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// exchangeCounts holds message counts, summed over nodes, of the exchanges with any traffic.
type exchangeCounts map[exchangeName]*exchangeCount

type exchangeName struct{ vhost, name string }

type exchangeCount struct {
	n     msgstat.Counts
	rates *adminv1.MessageRates
}

func (c exchangeCounts) add(key exchangeName, n msgstat.Counts, perSecond *adminv1.MessageRates) {
	sum := c[key]
	if sum == nil {
		sum = new(exchangeCount)
		c[key] = sum
	}
	sum.n.Add(n)
	sum.rates = rates.Sum(sum.rates, perSecond)
}

func (c exchangeCounts) show(out *adminv1.Exchange, x *meta.Exchange) {
	if sum := c[exchangeName{x.VHost, x.Name}]; sum != nil {
		out.Messages, out.Rates = rates.Show(sum.n), sum.rates
	}
}

// exchangeCounts sums the traffic of a vhost ("" for all) over all nodes, or only the local one.
func (a *api) exchangeCounts(ctx context.Context, vhost string, local bool) exchangeCounts {
	c := make(exchangeCounts)
	for t := range a.Broker.ExchangeTraffic() {
		if vhost == "" || t.VHost == vhost {
			c.add(exchangeName{t.VHost, t.Name}, rates.ExchangeCounts(t), a.meter.OfExchange(t.VHost, t.Name))
		}
	}
	if local {
		return c
	}
	answers, _ := gather(ctx, a, func(ctx context.Context, conn grpc.ClientConnInterface) ([]*adminv1.Exchange, error) {
		in := &adminv1.ListExchangesRequest{Vhost: vhost, LocalOnly: true, WithMessages: true}
		return paging.All(ctx, adminv1.NewExchangeServiceClient(conn).ListExchanges, in,
			(*adminv1.ListExchangesResponse).GetExchanges, grpc.MaxCallRecvMsgSize(maxAnswer))
	})
	for _, list := range answers {
		for _, x := range list {
			c.add(exchangeName{x.GetVhost(), x.GetName()}, rates.Counts(x.GetMessages()), x.GetRates())
		}
	}
	return c
}

// countExchange adds the exchange's traffic, and its history if requested, to out.
func (a *api) countExchange(ctx context.Context, out *adminv1.GetExchangeResponse, r *adminv1.GetExchangeRequest) {
	n := rates.ExchangeCounts(a.Broker.TrafficOf(r.GetVhost(), r.GetName()))
	perSecond := a.meter.OfExchange(r.GetVhost(), r.GetName())
	if r.GetWithHistory() {
		out.Histories = histories(a.meter.ExchangeHistory(r.GetVhost(), r.GetName()))
	}
	if !r.GetLocalOnly() {
		in := &adminv1.GetExchangeRequest{Vhost: r.GetVhost(), Name: r.GetName(), WithHistory: r.GetWithHistory(), LocalOnly: true}
		answers, _ := askPeers(ctx, a, adminv1.NewExchangeServiceClient, adminv1.ExchangeServiceClient.GetExchange, in)
		for _, one := range answers {
			n.Add(rates.Counts(one.GetExchange().GetMessages()))
			perSecond = rates.Sum(perSecond, one.GetExchange().GetRates())
			out.Histories = append(out.Histories, one.GetHistories()...)
		}
	}
	out.Exchange.Messages, out.Exchange.Rates = rates.Show(n), perSecond
}

func histories(samples []*adminv1.Sample) []*adminv1.History {
	if len(samples) == 0 {
		return nil
	}
	return []*adminv1.History{{Samples: samples}}
}
