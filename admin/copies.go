package admin

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// describeStores fills in where an exchange keeps its state.
func (svc *exchangeService) describeStores(out *adminv1.Exchange, stores []*meta.Queue) {
	for _, q := range stores {
		home := homeOf(svc.broker, q)
		if q.Group == 0 {
			if home.members = []string{home.leader}; svc.broker.Cluster().Reachable(q.Leader) {
				home.online = home.members
			}
		}
		if q.Role() != meta.RoleDeduplication {
			out.Node = home.leader
		}
		out.Stores = append(out.Stores, &adminv1.ExchangeStore{Holds: q.Holds(), Queue: text(q.Name), Type: q.StorageType(),
			Leader: home.leader, Members: home.members, Online: home.online})
	}
}

func (svc *exchangeService) ConvertExchange(ctx context.Context, r *adminv1.ConvertExchangeRequest) (*adminv1.ConvertExchangeResponse, error) {
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	return &adminv1.ConvertExchangeResponse{}, toStatus(access.ConvertExchange(actor(ctx), r.GetName(), r.GetType()))
}

// maxLosses bounds RemoveNodeResponse.Lost.
const maxLosses = 1000

// lostWithNode returns what was lost with a node, given the states before and after its removal.
// It stops after one more than maxLosses.
func lostWithNode(before, after *meta.State, node string) (list []*adminv1.Loss) {
	add := func(vhost, name, what string) {
		if len(list) <= maxLosses {
			list = append(list, &adminv1.Loss{Vhost: text(vhost), Name: text(name), What: what})
		}
	}
	for x := range before.Exchanges() { // transient, or auto-deleted with their queues
		if after.Exchange(x.VHost, x.Name) == nil {
			add(x.VHost, x.Name, "exchange")
		}
	}
	for _, q := range before.OnlyCopies(node) {
		if exchange, store := q.StoreOf(); !store {
			add(q.VHost, q.Name, "queue")
		} else if after.Exchange(q.VHost, exchange) != nil {
			add(q.VHost, exchange, q.Holds())
		}
	}
	return list
}
