package preview

import (
	"cmp"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Change is a change within one virtual host, which need not exist yet. All of it takes effect at once,
// unless it is Stepwise.
type Change struct {
	VHost     string
	Merge     *bool         // whether all matching policies will apply; nil keeps that
	Rules     *policy.Rules // those after an upgrade; nil keeps them
	Put, Drop []*meta.Policy
	// A new queue without a type gets the default one.
	Creates, Deletes Topology
	Alters           Topology          // existing queues and exchanges, with their new arguments
	Types            map[string]string // conversions: the new type by queue
	Moved            map[string]Moved  // by queue
	Parameters       []meta.Parameter  // that are put
	Unset            []*meta.Parameter // the parameters that are deleted
	// Removed says that the vhost itself is deleted. No other field counts then.
	Removed bool
	// Stepwise says that the change takes several entries of the metadata's log. The figures
	// are the same, with a warning if the steps can cost more.
	Stepwise bool
}

// Topology is a part of a virtual host.
type Topology struct {
	Exchanges []*meta.Exchange
	Queues    []*meta.Queue
	Bindings  []*meta.Binding
}

func (t *Topology) empty() bool { return len(t.Exchanges)+len(t.Queues)+len(t.Bindings) == 0 }

// Moved describes messages at another broker, which a queue gets after the rest of the change.
type Moved struct {
	Under           policy.Settings // in force at that broker
	Messages, Bytes uint64
	Uncounted       bool // that broker gave no figures
	Rerouted        bool // the same dead-letter exchange leads elsewhere at that broker
}

// Policies returns the policies of the vhost after the change. rules are those in force.
func (c *Change) Policies(s *meta.State, rules policy.Rules) *policy.Set {
	all := map[policy.Origin]*meta.Policy{}
	for _, p := range slices.Concat(slices.Collect(s.PoliciesIn(c.VHost)), c.Put) {
		all[originOf(p)] = p
	}
	for _, p := range c.Drop {
		delete(all, originOf(p))
	}
	v := s.VHost(c.VHost)
	merge := cmp.Or(c.Merge, new(v != nil && v.MergesPolicies()))
	return policy.Compile(maps.Values(all), *merge).Under(*cmp.Or(c.Rules, &rules))
}

// policySteps counts the parts of c that change which policies apply.
func (c *Change) policySteps() int {
	n := len(c.Put) + len(c.Drop)
	if c.Merge != nil || c.Rules != nil {
		n++
	}
	return n
}

func originOf(p *meta.Policy) policy.Origin {
	if p.Operator {
		return policy.Origin{Source: policy.OperatorPolicy, Policy: p.Name}
	}
	return policy.Origin{Source: policy.Policy, Policy: p.Name}
}
