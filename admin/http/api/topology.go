package api

import (
	"iter"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/pubsub"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"golang.org/x/sync/errgroup"
)

// end is an exchange or a queue at one end of bindings.
type end struct {
	kind meta.DestinationKind
	name string
}

func (e end) kindName() string {
	if e.kind == meta.ToQueue {
		return "queue"
	}
	return "exchange"
}

// getTopology returns the bindings of a vhost, an exchange or a queue, with rates at both ends.
func getTopology(c *call) (any, error) {
	vhost := c.params["vhost"]
	bindings, total := []*object{}, 0
	ends := make(map[end]bool)
	var order []end
	add := func(e end) {
		if !ends[e] {
			ends[e] = true
			order = append(order, e)
		}
	}
	for b := range concat(c.around(), c.tappedAround()) {
		if total++; len(bindings) < mostShown {
			bindings = append(bindings, c.showBinding(b, nil))
			add(end{meta.ToExchange, b.Source})
			add(end{b.DestinationKind, b.Destination})
		}
	}
	letters, lettersTotal := []*object{}, 0
	if c.query.Get("dead_letters") == "true" {
		for r := range c.deadLetterRoutes() {
			if lettersTotal++; len(letters) < mostShown {
				letters = append(letters, obj("source", r.from.name, "destination", r.to.name, "destination_type", r.to.kindName(), "routing_key", r.key))
				add(r.from)
				add(r.to)
			}
		}
	}
	stats, err := c.showEnds(vhost, order)
	if err != nil {
		return nil, err
	}
	return obj("total_count", total, "bindings", bindings, "ends", stats, "dead_letters_count", lettersTotal, "dead_letters", letters), nil
}

// deadLetterRoute is where a queue sends its dead letters.
type deadLetterRoute struct {
	from, to end
	key      any // nil if messages keep their own
}

// deadLetterRoutes yields the routes that the request is about, whether arguments or policies set
// them. One through the default exchange ends at the queue that its key names.
func (c *call) deadLetterRoutes() iter.Seq[deadLetterRoute] {
	vhost, s := c.params["vhost"], c.state()
	policies := c.policies(vhost)
	center, narrowed := c.center()
	return func(yield func(deadLetterRoute) bool) {
		for q := range s.QueuesIn(vhost) {
			args, _ := wire.ParseTable(q.Arguments) // validated when declared
			set, _ := policy.QueueSettings(args, policies.ForQueue(q.Name, q.Type))
			if set.DeadLetterExchange == nil {
				continue
			}
			r := deadLetterRoute{from: end{meta.ToQueue, q.Name}, to: end{meta.ToExchange, *set.DeadLetterExchange}}
			if key := set.DeadLetterRoutingKey; key != nil {
				if r.key = *key; r.to.name == "" && s.Queue(vhost, *key) != nil {
					r.to = end{meta.ToQueue, *key}
				}
			}
			if (!narrowed || r.from == center || r.to == center) && !yield(r) {
				return
			}
		}
	}
}

// center returns the exchange or queue that the request is narrowed to.
func (c *call) center() (e end, ok bool) {
	if !c.query.Has("exchange") {
		return end{meta.ToQueue, c.query.Get("queue")}, c.query.Has("queue")
	}
	if name := c.query.Get("exchange"); name != defaultExchange {
		return end{meta.ToExchange, name}, true
	}
	return end{meta.ToExchange, ""}, true
}

// around yields the bindings that the request is about.
func (c *call) around() iter.Seq[*meta.Binding] {
	vhost, s := c.params["vhost"], c.state()
	switch center, narrowed := c.center(); {
	case center.kind == meta.ToExchange:
		return concat(s.BindingsTo(vhost, meta.ToExchange, center.name), c.bindingsFrom(vhost, center.name))
	case narrowed:
		return s.BindingsTo(vhost, meta.ToQueue, center.name)
	}
	return s.BindingsIn(vhost)
}

// tappedAround is around for the subscriptions of clean MQTT sessions.
func (c *call) tappedAround() iter.Seq[*meta.Binding] {
	center, narrowed := c.center()
	return slices.Values(slices.DeleteFunc(c.api.Broker.TapBindings(c.params["vhost"]), func(b *meta.Binding) bool {
		return narrowed && center != end{meta.ToExchange, b.Source} && center != end{meta.ToQueue, b.Destination}
	}))
}

// maxAsked bounds concurrent GetQueue calls.
const maxAsked = 8

// showEnds adds the stats of exchanges and queues.
func (c *call) showEnds(vhost string, ends []end) ([]*object, error) {
	exchanges, err := paging.All(c.ctx(), adminv1.NewExchangeServiceClient(c.admin).ListExchanges, &adminv1.ListExchangesRequest{Vhost: vhost},
		(*adminv1.ListExchangesResponse).GetExchanges)
	if err != nil {
		return nil, err
	}
	known := make(map[string]*adminv1.Exchange)
	for _, x := range exchanges {
		known[x.GetName()] = x
	}
	list := make([]*object, len(ends))
	var asked errgroup.Group
	asked.SetLimit(maxAsked)
	for i, e := range ends {
		if e.kind == meta.ToExchange {
			in, out := flowThrough(known[e.name])
			list[i] = obj("kind", "exchange", "name", e.name, "type", known[e.name].GetType(), "in", in, "out", out)
			continue
		}
		if strings.HasPrefix(e.name, pubsub.TargetPrefix) {
			list[i] = obj("kind", "queue", "name", e.name, "type", "mqtt", "in", nil, "out", nil)
			continue
		}
		asked.Go(func() error {
			// A deleted queue is shown without stats.
			r, _ := adminv1.NewQueueServiceClient(c.admin).GetQueue(c.ctx(), &adminv1.GetQueueRequest{Vhost: vhost, Name: e.name})
			q := r.GetQueue()
			if !hasStats(q) {
				list[i] = obj("kind", "queue", "name", e.name, "type", q.GetType(), "in", nil, "out", nil)
				return nil
			}
			in, out := q.GetRates().GetPublished(), rates.Consumed(q.GetRates())
			list[i] = obj("kind", "queue", "name", e.name, "type", q.GetType(), "in", in, "out", out, "consumers", q.GetConsumers(),
				"messages", q.GetMessagesReady()+q.GetMessagesUnacknowledged(), "given_up", givenUp(q.GetTrend()))
			return nil
		})
	}
	_ = asked.Wait() // there are no errors
	return list, nil
}

func explainRoute(c *call) (any, error) {
	f := c.fields("exchange", "routing_key")
	r := &adminv1.ExplainRouteRequest{Vhost: c.params["vhost"]}
	r.Exchange = f.text("exchange")
	r.RoutingKey = f.text("routing_key")
	r.Headers = f.table("headers")
	if f.err != nil {
		return nil, f.err
	}
	way, err := adminv1.NewMessageServiceClient(c.admin).ExplainRoute(c.ctx(), r)
	if err != nil {
		return nil, missing(err)
	}
	steps := make([]*object, len(way.GetSteps()))
	for i, s := range way.GetSteps() {
		bindings := make([]*object, len(s.GetBindings()))
		for j, b := range s.GetBindings() {
			kind := "queue"
			if b.GetToExchange() {
				kind = "exchange"
			}
			bindings[j] = obj("destination", b.GetDestination(), "destination_type", kind, "routing_key", b.GetRoutingKey(),
				"arguments", shown(b.GetArguments()), "matched", b.GetMatched(), "reason", b.GetReason())
		}
		steps[i] = obj("exchange", s.GetExchange(), "type", s.GetType(), "depth", s.GetDepth(), "bindings", bindings, "binding_count", s.GetBindingCount(),
			"alternate_exchange", s.GetAlternateExchange(), "alternate_origin", s.GetAlternateOrigin(), "alternate_used", s.GetAlternateUsed(), "note", s.GetNote())
	}
	return obj("queues", way.GetQueues(), "unroutable", way.GetUnroutable(), "steps", steps), nil
}
