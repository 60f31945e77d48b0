package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// describeStores fills in where an exchange keeps its state.
func (a *api) describeStores(out *adminv1.Exchange, stores []*meta.Queue) {
	for _, q := range stores {
		home := a.homeOf(q)
		if q.Group == 0 {
			if home.members = []string{home.leader}; a.Broker.Cluster().Reachable(q.Leader) {
				home.online = home.members
			}
		}
		if !q.Sequences() {
			out.Node = home.leader
		}
		out.Stores = append(out.Stores, &adminv1.ExchangeStore{Holds: q.Holds(), Queue: text(q.Name), Type: q.StorageType(),
			Leader: home.leader, Members: home.members, Online: home.online})
	}
}

func (a *api) ConvertExchange(ctx context.Context, r *adminv1.ConvertExchangeRequest) (*adminv1.ConvertExchangeResponse, error) {
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	return &adminv1.ConvertExchangeResponse{}, toStatus(access.ConvertExchange(a.actor(ctx), r.GetName(), r.GetType()))
}

// findQueueOrStore is findQueue, but finds the stores of exchanges too.
func (a *api) findQueueOrStore(vhost, name string) (*meta.Queue, error) {
	if q := a.Broker.State().AnyQueue(vhost, name); q != nil {
		return q, nil
	}
	return a.findQueue(vhost, name)
}

// maxLosses bounds RemoveNodeResponse.Lost.
const maxLosses = 1000

// losses returns what was lost with a node, given the states before and after its removal.
func losses(before, after *meta.State, node string) (list []*adminv1.Loss) {
	add := func(vhost, name, what string) {
		if len(list) < maxLosses {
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

// singleCopies finds what is durable and would be lost with one node of a cluster. Queues share a
// finding for each node, because there may be very many.
func (d *diagnosis) singleCopies() {
	s := d.api.Broker.State()
	nodes := slices.Collect(s.Nodes())
	if len(nodes) < 2 {
		return
	}
	for _, n := range nodes {
		if !d.api.Broker.Cluster().Reachable(n.Name) && (len(d.wanted) == 0 || d.wanted["nodes"]) {
			continue // the finding about the node names them
		}
		node := d.api.nodeName(n.Name)
		var queues []*meta.Queue
		for _, q := range s.OnlyCopies(n.Name) {
			switch {
			case !q.Durable:
			case q.Type == meta.TypeStore:
				d.singleStore(q, node)
			default:
				queues = append(queues, q)
			}
		}
		if len(queues) > 0 {
			d.found("single_copy", info, &adminv1.Finding{Object: node,
				Finding:  fmt.Sprintf("node '%s' has the only copy of %s", node, (&membership.Holdings{Queues: len(queues)}).Text("durable queue")),
				Evidence: text(membership.OnlyCopies(queues)),
				Remedy:   "give copies to those that must survive the node (brokerctl queues convert, or add-member for a quorum queue or stream)"})
		}
	}
}

// singleStore reports a store that only one node has. That is a warning where the default queue
// type lets an operator expect copies.
func (d *diagnosis) singleStore(q *meta.Queue, node string) {
	exchange, _ := q.StoreOf()
	f := &adminv1.Finding{Vhost: text(q.VHost), Object: text(exchange),
		Finding:  fmt.Sprintf("node '%s' has the only copy of %s", node, text(membership.OnlyCopy(q))),
		Evidence: "the store is of type classic",
		Remedy:   "give it copies (brokerctl exchanges convert, or a policy for exchanges with queue-type)"}
	severity := info
	switch {
	case q.Group != 0:
		f.Evidence = "the store is of type quorum and has one member"
		f.Remedy = fmt.Sprintf("give it copies (brokerctl queues add-member %s NODE)", text(q.Name))
	case d.api.Broker.QueueTypeIn(q.VHost) == meta.TypeQuorum:
		severity = warning
		f.Evidence += ", although the default queue type is quorum"
	}
	d.found("single_copy", severity, f)
}

// copiesOn says which copies a node has, as clauses for the evidence that it is down.
func (d *diagnosis) copiesOn(node string) (clauses string) {
	s, replicated, streams := d.api.Broker.State(), 0, 0
	if only := s.OnlyCopies(node); len(only) > 0 {
		clauses = "; it has the only copy of " + text(membership.OnlyCopies(only))
	}
	for def := range s.ReplicaGroups() {
		switch {
		case !slices.Contains(def.Members, node):
		case def.Streams:
			streams += s.QueuesInGroup(def.ID)
		default:
			replicated += s.QueuesInGroup(def.ID)
		}
	}
	if replicated > 0 {
		clauses += "; it is a member of " + (&membership.Holdings{Queues: replicated}).Text("quorum queue")
	}
	if streams > 0 {
		clauses += "; it is a member of " + (&membership.Holdings{Queues: streams}).Text("stream")
	}
	return clauses
}
