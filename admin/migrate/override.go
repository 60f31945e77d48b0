package migrate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// An override is a policy that gives some queues or exchanges the settings that they have at RabbitMQ,
// where the imported policies would not. It lists their names, and outranks the policy that they would
// follow. Being a plain policy, it is listed, exported and backed up, and every release obeys it.
//
// Its name is a hash of its content. A new override therefore never replaces one that is still in use.

const (
	// yielding is the priority of an override that has nothing to outrank. A later policy displaces it,
	// instead of staying without effect.
	yielding = -1000
	// namesPerOverride keeps a pattern within its limit, even if each byte of each name is escaped.
	namesPerOverride = 100
)

// override is such a policy without its names. Objects that need the same one share it.
type override struct {
	layer      layer
	applyTo    string
	priority   int32
	definition string
}

// overrides holds the names for each override of a vhost.
type overrides map[override][]string

func (all overrides) add(name string, list ...override) {
	for _, o := range list {
		all[o] = append(all[o], name)
	}
}

func (all overrides) policies(vhost string) (list []*meta.Policy) {
	for o, names := range all {
		for part := range slices.Chunk(slices.Sorted(slices.Values(names)), namesPerOverride) {
			for i := range part {
				part[i] = regexp.QuoteMeta(part[i])
			}
			pattern := "^(?:" + strings.Join(part, "|") + ")$"
			list = append(list, &meta.Policy{VHost: vhost, Name: fmt.Sprintf("%s%x", ownPrefix, idOf(fmt.Sprint(o), pattern)),
				Operator: o.layer == operator, Pattern: pattern, ApplyTo: o.applyTo, Priority: o.priority, Definition: []byte(o.definition)})
		}
	}
	slices.SortFunc(list, func(a, b *meta.Policy) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// withOverrides returns a change that also puts some overrides, and no longer drops them.
func withOverrides(change preview.Change, list []*meta.Policy) *preview.Change {
	change.Put = slices.Concat(change.Put, list)
	change.Drop = slices.DeleteFunc(slices.Clone(change.Drop), func(old *meta.Policy) bool {
		return slices.ContainsFunc(list, func(p *meta.Policy) bool { return p.Name == old.Name })
	})
	return &change
}

// overrides returns those that bring the settings closest to RabbitMQ's. It tries each candidate on the
// real resolution, and takes a later one only if that leaves fewer differences.
func (c *comparison) overrides() overrides {
	type search struct {
		*counterpart
		candidates [3][]override
		best       []override
		left       int // differences with best
	}
	var searches []*search
	plain := c.after.Policies()
	for _, o := range c.counterparts {
		if left := len(o.inForce.Differences(o.under(plain))); left > 0 && !o.private {
			searches = append(searches, &search{counterpart: o, candidates: c.candidates(o, plain.For(o.Name, o.kind)), left: left})
		}
	}
	if len(searches) == 0 {
		return overrides{}
	}
	for round := range len(search{}.candidates) {
		trial := overrides{}
		for _, s := range searches {
			trial.add(s.Name, s.candidates[round]...)
		}
		set := c.local.After(withOverrides(*c.change, trial.policies(c.change.VHost))).Policies()
		for _, s := range searches {
			if left := len(s.inForce.Differences(s.under(set))); left < s.left {
				s.best, s.left = s.candidates[round], left
			}
		}
	}
	chosen := overrides{}
	for _, s := range searches {
		chosen.add(s.Name, s.best...)
	}
	return chosen
}

// candidates returns the ways to override now, with the one first that hides the least. A queue that
// only needs to lose the default delivery limit thus goes on following its policy.
func (c *comparison) candidates(o *counterpart, now policy.Effective) [3][]override {
	first := c.overrideFor(o, operator, now.OperatorPolicy)
	second := c.overrideFor(o, ordinary, now.Policy)
	if now.OperatorPolicy != "" {
		first, second = second, first
	}
	return [3][]override{{first}, {second}, {first, second}}
}

// overrideFor returns what o should follow in a layer, in place of the policy named displaced.
func (c *comparison) overrideFor(o *counterpart, l layer, displaced string) override {
	keysOf := func(p *meta.Policy) map[string]any {
		given := policy.Given(o.kind, p)
		return given.Definition()
	}
	keys := keysOf(o.policies[l])
	// Even RabbitMQ's own policies may give another result here, by a default or by precedence.
	for _, key := range o.inForce.Differences(policy.InForceOf(o.args, policy.Given(o.kind, o.policies[:]...))) {
		if v := o.inForce.Value(key); v != nil && policy.Allows(key, o.kind, l == operator) {
			keys[key] = v
		}
	}
	out := override{layer: l, applyTo: o.noun() + "s", priority: yielding}
	if p := c.policyHere(l, displaced); p != nil {
		out.priority = min(p.Priority, math.MaxInt32-1) + 1
		if !isOwn(p.Name) && c.there.rules.policies[l][name{p.VHost, p.Name}] == nil {
			maps.Copy(keys, keysOf(p)) // the operator has chosen these for this cluster
		}
	}
	if len(keys) == 0 {
		keys = idleKeys(o.kind, l)
	}
	definition, _ := json.Marshal(keys) // numbers and strings always encode
	out.definition = string(definition)
	return out
}

func (c *comparison) policyHere(l layer, name string) *meta.Policy {
	coming := c.change.Put
	if c.local.state.VHost(c.change.VHost) == nil {
		coming = slices.Concat(coming, c.local.defaults(c.change.VHost))
	}
	for _, p := range coming {
		if p.Name == name && layerOf(p) == l {
			return p
		}
	}
	return c.local.state.Policy(c.change.VHost, name, l == operator)
}

func layerOf(p *meta.Policy) layer {
	if p.Operator {
		return operator
	}
	return ordinary
}

// idleKeys returns a definition that changes nothing for messages, because a policy needs a key. A key of
// another type of queue would let a lower policy apply.
func idleKeys(kind string, l layer) map[string]any {
	switch {
	case kind == meta.TypeQuorum:
		return map[string]any{"max-in-memory-length": 0}
	case kind == meta.TypeStream && l == ordinary:
		return map[string]any{"queue-leader-locator": "balanced"}
	}
	return map[string]any{"queue-version": 2}
}

// storedOverrides returns the overrides that a vhost has.
func storedOverrides(s *meta.State, vhost string) []*meta.Policy {
	return slices.DeleteFunc(slices.Collect(s.PoliciesIn(vhost)), func(p *meta.Policy) bool { return !isOwn(p.Name) })
}

// matching returns the objects that a stored override lists.
func matching(p *meta.Policy, objects []object) (list []object) {
	set := policy.Compile(slices.Values([]*meta.Policy{p}), false)
	for _, o := range objects {
		if o.exchange == (p.ApplyTo == "exchanges") && set.Matches(o.Name) {
			list = append(list, o)
		}
	}
	return list
}

// objectsIn returns the queues and exchanges of a vhost here.
func objectsIn(s *meta.State, vhost string) (list []object) {
	for q := range s.QueuesIn(vhost) {
		list = append(list, object{name{vhost, q.Name}, false})
	}
	for x := range s.ExchangesIn(vhost) {
		list = append(list, object{name{vhost, x.Name}, true})
	}
	return list
}
