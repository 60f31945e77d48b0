package api

import (
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/units"
)

// mostShown bounds the objects listed in a preview or a topology. Totals count all.
const mostShown = 100

// previewPolicy reports what saving the policy would change.
func previewPolicy(c *call) (any, error) {
	asked, err := c.readPolicy()
	if err != nil {
		return nil, err
	}
	p := &meta.Policy{VHost: asked.GetVhost(), Name: asked.GetName(), Pattern: asked.GetPattern(), ApplyTo: asked.GetApplyTo(), Priority: asked.GetPriority(),
		Definition: units.Policy([]byte(asked.GetDefinition())), Operator: asked.GetOperator()}
	if err := policy.Validate(p); err != nil {
		return nil, bad("%v", err)
	}
	state, vhost := c.state(), p.VHost
	now := c.policies(vhost)
	then := policy.Compile(func(yield func(*meta.Policy) bool) {
		for other := range state.PoliciesIn(vhost) {
			if (other.Name != p.Name || other.Operator != p.Operator) && !yield(other) {
				return
			}
		}
		yield(p)
	}, state.VHost(vhost).MergesPolicies()).Under(c.api.Broker.PolicyRules(state))
	list, changes, applies := []*object{}, 0, 0
	compare := func(kind, name string, before, after policy.Effective) {
		if uses(&after, p) {
			applies++
		}
		if before.Policy == after.Policy && before.OperatorPolicy == after.OperatorPolicy && slices.EqualFunc(before.Values, after.Values, sameValue) {
			return
		}
		if changes++; len(list) < mostShown {
			list = append(list, obj("kind", kind, "name", name, "policy", orNull(before.Policy), "new_policy", orNull(after.Policy),
				"definition", before.Definition(), "new_definition", after.Definition()))
		}
	}
	for q := range state.QueuesIn(vhost) {
		if c.ctx().Err() != nil {
			return nil, c.ctx().Err()
		}
		compare("queue", q.Name, now.ForQueue(q.Name, q.Type), then.ForQueue(q.Name, q.Type))
	}
	for x := range state.ExchangesIn(vhost) {
		compare("exchange", x.Name, now.ForExchange(x.Name, x.Type), then.ForExchange(x.Name, x.Type))
	}
	return obj("applies_to", applies, "changes", changes, "items", list), nil
}

// uses reports whether p contributes to e.
func uses(e *policy.Effective, p *meta.Policy) bool {
	origin, first := policy.Origin{Source: policy.Policy, Policy: p.Name}, e.Policy
	if p.Operator {
		origin.Source, first = policy.OperatorPolicy, e.OperatorPolicy
	}
	return first == p.Name || slices.ContainsFunc(e.Values, func(v policy.Value) bool { return v.Origin == origin })
}

func sameValue(a, b policy.Value) bool {
	a.Origin, b.Origin = policy.Origin{}, policy.Origin{}
	return a == b
}
