package migrate

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// layer is one of the two kinds of policies, of which a queue or exchange follows one each.
type layer int

const (
	ordinary layer = iota
	operator
)

func (l layer) String() string { return [...]string{"policy", "operator policy"}[l] }

// original is what RabbitMQ applies to a queue or exchange.
type original struct {
	policies [2]*meta.Policy // by layer; nil for none
	settings policy.Settings
	inForce  policy.InForce
}

// rulebook holds RabbitMQ's policies, and its way to apply them.
type rulebook struct {
	policy.RabbitMQ
	policies [2]map[name]*meta.Policy // by layer
	sets     map[string]*policy.Set   // by vhost; missing without policies

	// live lacks a queue that has not answered. sampled is from the statistics.
	live, sampled map[object]assignment
}

func (m *management) readPolicies(ctx context.Context, v *survey) error {
	byVHost := make(map[string][]*meta.Policy)
	for l, path := range [...]string{ordinary: "policies", operator: "operator-policies"} {
		var rows []struct {
			name
			Pattern    string
			ApplyTo    string `json:"apply-to"`
			Priority   maybe[int32]
			Definition json.RawMessage
		}
		if err := m.get(ctx, path, &rows); err != nil {
			return err
		}
		v.rules.policies[l] = make(map[name]*meta.Policy)
		for _, row := range rows {
			p := &meta.Policy{VHost: row.VHost, Name: row.Name, Operator: layer(l) == operator, Pattern: row.Pattern,
				ApplyTo: row.ApplyTo, Priority: row.Priority.value, Definition: row.Definition}
			v.rules.policies[l][row.name] = p
			byVHost[p.VHost] = append(byVHost[p.VHost], p)
		}
	}
	v.rules.Version = v.version
	v.rules.sets = make(map[string]*policy.Set)
	for vhost, list := range byVHost {
		v.rules.sets[vhost] = policy.Compile(slices.Values(list), false)
	}
	return nil
}

// assignment is what a list of RabbitMQ says about the policies of a queue or exchange.
type assignment struct {
	Policy         maybe[string]
	OperatorPolicy maybe[string]   `json:"operator_policy"`
	DeliveryLimit  maybe[int64]    `json:"delivery_limit"`
	Effective      json.RawMessage `json:"effective_policy_definition"`
}

// resolveAll works out the settings of the queues and exchanges, once all lists are read.
func (v *survey) resolveAll() {
	v.originals = make(map[string]map[object]*original)
	for n, x := range v.exchanges {
		v.resolve(n, policy.Exchange, x.Arguments, v.rules.live[object{n, true}])
	}
	for n, q := range v.queues {
		a := v.rules.ofQueue(n, q.kind)
		q.configure(v.resolve(n, q.kind, q.Arguments, a).settings)
		if a.DeliveryLimit.known {
			q.deliveryLimit = a.DeliveryLimit.value
		}
	}
}

// ofQueue completes the assignment of a queue. Older releases report only its ordinary policy at once,
// and the rest in statistics that may be stale or missing.
func (b *rulebook) ofQueue(n name, kind string) assignment {
	a, answered := b.live[object{name: n}]
	set, sampled := b.sets[n.VHost], b.sampled[object{name: n}]
	if a.Effective != nil || set == nil {
		return a
	}
	if !answered {
		a.Policy.value = b.Choose(set, false, n.Name, kind, sampled.Policy.value)
	}
	a.OperatorPolicy.value = b.Choose(set, true, n.Name, kind, sampled.OperatorPolicy.value)
	return a
}

// resolve combines the arguments of a queue or exchange with its policies, and adds the result to
// v.originals unless the object serves the broker or the migration.
func (v *survey) resolve(n name, kind string, args wire.Table, a assignment) *original {
	b, vhost := &v.rules, n.VHost
	o := &original{policies: [2]*meta.Policy{
		ordinary: b.policies[ordinary][name{vhost, a.Policy.value}],
		operator: b.policies[operator][name{vhost, a.OperatorPolicy.value}],
	}}
	given := o.policies[:]
	if a.Effective != nil {
		given = []*meta.Policy{{Definition: a.Effective}}
	}
	o.settings, o.inForce = b.Resolve(args, policy.Given(kind, given...))
	if v.originals[vhost] == nil {
		v.originals[vhost] = make(map[object]*original)
	}
	if mirrored(n.Name) {
		v.originals[vhost][object{n, kind == policy.Exchange}] = o
	}
	return o
}
