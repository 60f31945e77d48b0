package api

import (
	"iter"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// namesPolicy reports whether the path of a parameter names an operator policy. A change then goes
// to the policy service, which allows it only to administrators.
func (c *call) namesPolicy() bool {
	return c.params["component"] == client.OperatorPolicyComponent && c.likeRabbitMQ()
}

// policyParameter returns an operator policy as a parameter, or nil for nil.
func policyParameter(p *meta.Policy) *meta.Parameter {
	if p == nil {
		return nil
	}
	shown := client.ParameterOfPolicy(&adminv1.Policy{
		Pattern: p.Pattern, Definition: string(p.Definition), Priority: p.Priority, ApplyTo: p.ApplyTo})
	return &meta.Parameter{VHost: p.VHost, Component: shown.GetComponent(), Name: p.Name, Value: []byte(shown.GetValue()),
		ManagedBy: p.ManagedBy}
}

// parametersIn yields the parameters of a vhost, which for RabbitMQ's tools include its operator policies.
func (c *call) parametersIn(vhost string) iter.Seq[*meta.Parameter] {
	s := c.state()
	if !c.likeRabbitMQ() {
		return s.ParametersIn(vhost)
	}
	return concat(s.ParametersIn(vhost), func(yield func(*meta.Parameter) bool) {
		for p := range s.PoliciesIn(vhost) {
			if p.Operator && !yield(policyParameter(p)) {
				return
			}
		}
	})
}

func putPolicyParameter(c *call) (any, error) {
	f := c.fields("value")
	if f.err != nil {
		return nil, f.err
	}
	p, err := client.PolicyOfParameter(&adminv1.Parameter{Vhost: c.params["vhost"], Name: c.params["name"], Value: string(f.raw("value"))})
	if err != nil {
		return nil, bad("Validation failed\n\n%s\n", err)
	}
	return storePolicy(c, p)
}
