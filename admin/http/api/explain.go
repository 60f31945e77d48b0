package api

import (
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func explainRoute(c *call) (any, error) {
	f := c.fields("exchange", "routing_key")
	r := &adminv1.ExplainRouteRequest{Vhost: c.params["vhost"]}
	r.Exchange = f.text("exchange")
	if r.Exchange == defaultExchange {
		r.Exchange = ""
	}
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
