package api

import adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

func explainLogin(c *call) (any, error) {
	f := c.fields()
	r := &adminv1.ExplainLoginRequest{Name: f.text("name"), Secret: f.text("secret"), Vhost: f.text("vhost"), Queue: f.text("queue"),
		Exchange: f.text("exchange"), RoutingKey: f.text("routing_key"), ClientId: f.text("client_id"), Node: f.text("node")}
	if f.err != nil {
		return nil, f.err
	}
	x, err := adminv1.NewNodeServiceClient(c.admin).ExplainLogin(c.ctx(), r)
	if err != nil {
		return nil, err
	}
	steps, checks := []*object{}, []*object{}
	for _, s := range x.GetSteps() {
		steps = append(steps, obj("backend", s.GetBackend(), "text", s.GetText()))
	}
	for _, k := range x.GetChecks() {
		checks = append(checks, obj("operation", k.GetOperation(), "allowed", k.GetAllowed()))
	}
	o := obj("accepted", x.GetAccepted(), "cause", x.GetCause(), "user", x.GetUser(), "backend", x.GetBackend(), "tags", x.GetTags(),
		"rights", x.GetRights(), "steps", steps, "checks", checks)
	if x.GetExpires() != nil {
		o.add("expires", x.GetExpires().AsTime().UnixMilli())
	}
	return o, nil
}
