package preview

import (
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// steps is a bit set of the steps of a change that have been taken.
type steps uint32

const (
	// maxUnordered bounds the policies for one name whose orders are all tried. The lowest bits of
	// steps stand for so many that are put, and as many that are dropped.
	maxUnordered = 5

	begun     steps = 1 << (2 * maxUnordered)
	converted       = begun << 1
	reverted        = begun << 2 // a policy has undone the conversion

	allPut      steps = begun | (1<<maxUnordered - 1)
	allPolicies       = converted - 1
)

// leadsTo reports whether t is s, or can come after it.
func (s steps) leadsTo(t steps) bool { return s&t == s }

// policyStage holds the policies at one moment of a change.
type policyStage struct {
	taken steps
	set   *policy.Set
	// partial marks a single policy, which stands for too many combinations with others.
	partial bool
}

// policyStages returns what can be in force for a name, from the old policies to the new ones.
func (c *comparison) policyStages(name string) []policyStage {
	stages := []policyStage{{set: c.before}}
	if c.policySteps() > 1 {
		stages = append(stages, c.interim().stages(name)...)
	}
	return append(stages, policyStage{taken: allPolicies, set: c.after})
}

// interim finds the policies that can be in force while several are changed in no fixed order.
type interim struct {
	c              *comparison
	old, put, drop map[policy.Origin]*meta.Policy
	known          map[string][]policyStage // by the policies that match
}

// maxKnown bounds interim.known. Names come in order, so those that share policies are mostly adjacent.
const maxKnown = 64

func (c *comparison) newInterim() *interim {
	return &interim{c: c, old: byOrigin(slices.Collect(c.state.PoliciesIn(c.VHost))),
		put: byOrigin(c.Put), drop: byOrigin(c.Drop), known: map[string][]policyStage{}}
}

func (m *interim) stages(name string) []policyStage {
	matching := m.c.before.Matching(name)
	for _, o := range m.c.offered.Matching(name) {
		if !slices.Contains(matching, o) {
			matching = append(matching, o)
		}
	}
	key := fmt.Sprintf("%q", matching)
	if _, ok := m.known[key]; !ok {
		if len(m.known) == maxKnown {
			clear(m.known)
		}
		m.known[key] = m.combine(pick(m.old, matching), pick(m.put, matching), pick(m.drop, matching))
	}
	return m.known[key]
}

func (m *interim) combine(old, put, drop []*meta.Policy) (stages []policyStage) {
	c := m.c
	if own := (Change{Merge: c.Merge, Rules: c.Rules, Put: put, Drop: drop}); own.policySteps() < 2 {
		return nil
	}
	if len(put) > maxUnordered || len(drop) > maxUnordered {
		for _, p := range slices.Concat(old, put) {
			stages = append(stages, policyStage{begun, c.compile(c.state, c.rules, []*meta.Policy{p}, nil), true})
		}
		return stages
	}
	for some := range steps(1) << len(put) {
		set := c.compile(c.state, c.rules, slices.Concat(old, subset(put, some)), nil)
		stages = append(stages, policyStage{taken: begun | some, set: set})
	}
	for some := steps(1); some < 1<<len(drop); some++ {
		set := c.compile(c.state, c.rules, slices.Concat(old, put), subset(drop, some))
		stages = append(stages, policyStage{taken: allPut | some<<maxUnordered, set: set})
	}
	return stages
}

func pick(from map[policy.Origin]*meta.Policy, names []policy.Origin) (list []*meta.Policy) {
	for _, o := range names {
		if p := from[o]; p != nil {
			list = append(list, p)
		}
	}
	return list
}

func subset(of []*meta.Policy, some steps) (list []*meta.Policy) {
	for i, p := range of {
		if some&(1<<i) != 0 {
			list = append(list, p)
		}
	}
	return list
}
