package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/changes"
)

// policyPast is the recent changes of a vhost's policies, latest first.
type policyPast struct {
	changes []changes.Change
	steps   []policy.Step
	alone   []*policy.Set       // only the two versions of each step's policy
	sets    map[int]*policy.Set // all policies, without so many steps
}

// comparedSteps bounds the changes for which the policies of one object are worked out again.
const comparedSteps = 8

func (f *causeFinder) policiesOf(vhost string) *policyPast {
	if p := f.policies[vhost]; p != nil {
		return p
	}
	p := &policyPast{changes: f.recent(vhost, changes.Policies), sets: map[int]*policy.Set{0: f.broker.Policies(vhost)}}
	for _, c := range p.changes {
		before, _ := c.Before.(*meta.Policy)
		after, _ := c.After.(*meta.Policy)
		versions := []*meta.Policy{cmp.Or(before, after), cmp.Or(after, before)}
		p.steps = append(p.steps, policy.Step{Before: before, After: after})
		p.alone = append(p.alone, policy.Compile(slices.Values(slices.Compact(versions)), true))
	}
	f.policies[vhost] = p
	return p
}

func (p *policyPast) without(steps int) *policy.Set {
	if _, known := p.sets[steps]; !known {
		p.sets[steps] = p.sets[0].Before(p.steps[:steps])
	}
	return p.sets[steps]
}

// governed is a queue or an exchange, as policies see it.
type governed struct {
	title     string
	arguments []byte
	effective func(*policy.Set) policy.Effective
	resolve   func(wire.Table, policy.Effective) (policy.Settings, policy.Origins)
}

// value returns the value of a key under some policies, in words.
func (g governed) value(set *policy.Set, key string) string {
	args, _ := wire.ParseTable(g.arguments) // the declaration has checked them
	effective := g.effective(set)
	if _, origins := g.resolve(args, effective); origins[key].Source == policy.Argument {
		return "its argument"
	}
	if v, ok := effective.Definition()[key]; ok {
		return fmt.Sprintf("%#v", v)
	}
	return "unset"
}

// affecting returns the changes that have given g another value for one of the keys. That includes a
// policy without the key that has displaced one with it.
func (p *policyPast) affecting(g governed, keys []string) (list causeList) {
	compared := 0
	for i, c := range p.changes {
		if e := g.effective(p.alone[i]); e.Policy+e.OperatorPolicy == "" || compared == comparedSteps {
			continue
		}
		compared++
		var effects []string
		for _, key := range keys {
			if was, is := g.value(p.without(i+1), key), g.value(p.without(i), key); was != is {
				effects = append(effects, fmt.Sprintf("%s from %s to %s", key, was, is))
			}
		}
		if effects == nil {
			continue
		}
		changed := c.Entity().(*meta.Policy)
		origin := policy.Origin{Source: policy.Policy, Policy: changed.Name}
		if changed.Operator {
			origin.Source = policy.OperatorPolicy
		}
		text := fmt.Sprintf("%v was %s, and for %s that changed %s", origin, verbOf(c), g.title, strings.Join(effects, ", "))
		list = append(list, cause{c.Time, text})
	}
	return list
}

// ofSettings returns the changes of some keys of a queue. One that is gone counts as a classic queue.
func (f *causeFinder) ofSettings(vhost, name string, keys []string) causeList {
	if len(keys) == 0 {
		return nil
	}
	q := cmp.Or(f.broker.State().Queue(vhost, name), new(meta.Queue))
	effective := func(s *policy.Set) policy.Effective { return s.ForQueue(name, q.Type) }
	return f.affecting(vhost, governed{"queue '" + name + "'", q.Arguments, effective, policy.QueueSettings}, keys)
}

// ofAlternate returns the changes of an exchange's alternate exchange.
func (f *causeFinder) ofAlternate(x *meta.Exchange) causeList {
	effective := func(s *policy.Set) policy.Effective { return s.ForExchange(x.Name, x.Type) }
	g := governed{"exchange '" + x.Name + "'", x.Arguments, effective, policy.ExchangeSettings}
	return f.affecting(x.VHost, g, []string{"alternate-exchange"})
}

// affecting returns the changes of policies and arguments that concern some keys of g.
func (f *causeFinder) affecting(vhost string, g governed, keys []string) causeList {
	return append(f.policiesOf(vhost).affecting(g, keys), f.ofArguments(vhost, g.title, keys)...)
}
