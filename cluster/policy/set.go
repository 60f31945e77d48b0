package policy

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Set holds the compiled policies of one vhost. It is immutable. A nil Set has no policies.
type Set struct {
	users, operators table
	merge            bool // all matching policies apply, not only the first
	rules            Rules
}

// Rules are the choices in applying policies that depend on the node and on the cluster's behaviour.
type Rules struct {
	// Strict keeps a policy from discarding messages where RabbitMQ would skip it.
	Strict bool
	// SessionsByPrefix takes every queue with the prefix of MQTT sessions for one, and spares it the
	// delivery limit of policies.
	SessionsByPrefix bool
	// Rabbit43 makes quorum queues follow RabbitMQ 4.3 where it contradicts 4.2.
	Rabbit43 bool
	// IgnoresDisconnects leaves consumer-disconnected-timeout without effect.
	IgnoresDisconnects bool
	// IgnoresRates leaves max-delivery-rate without effect.
	IgnoresRates bool
	// CountsDelayedNacks lets a nack that a retry delays use up the default delivery limit.
	CountsDelayedNacks bool
	// DeadLettersNacks lets nacks use up the default delivery limit of a queue with a dead letter
	// exchange. Without one, that would destroy the message.
	DeadLettersNacks bool
}

// Under returns a copy of s with other rules.
func (s Set) Under(rules Rules) *Set {
	s.rules = rules
	return &s
}

// compiled is a parsed policy.
type compiled struct {
	name     string
	operator bool
	priority int32
	targets  target // empty if it can apply to nothing
	foreign  target // queue types that lack one of its queue keys
	unfit    target // queue types for which RabbitMQ skips it
	pattern  pattern
	settings []setting
	keys     uint64 // a bit for each key in settings
}

// before reports whether p goes before q: by priority, highest first, then by name.
func (p *compiled) before(q *compiled) int {
	return cmp.Or(cmp.Compare(q.priority, p.priority), strings.Compare(p.name, q.name))
}

// Compile builds a Set from the policies and operator policies of one vhost. With merge, all
// matching policies apply. Invalid parts (see [Validate]) are skipped: stored policies were
// validated, but perhaps by another release.
func Compile(policies iter.Seq[*meta.Policy], merge bool) *Set {
	s := &Set{merge: merge}
	for p := range policies {
		c, _ := compile(p)
		s.add(c)
	}
	s.index()
	return s
}

// Of compiles the policies of a vhost.
func Of(s *meta.State, vhost string) *Set {
	v := s.VHost(vhost)
	return Compile(s.PoliciesIn(vhost), v == nil || v.MergesPolicies())
}

// Before returns the Set as it was before some steps, which are latest first. s may be nil.
func (s *Set) Before(steps []Step) *Set {
	former := map[policyID]*meta.Policy{}
	for _, step := range steps {
		former[idOf(cmp.Or(step.After, step.Before))] = step.Before
	}
	s = cmp.Or(s, new(Set))
	was := &Set{merge: s.merge, rules: s.rules}
	for _, c := range slices.Concat(s.users.list, s.operators.list) {
		if _, changed := former[policyID{c.name, c.operator}]; !changed {
			was.add(c)
		}
	}
	for _, p := range former {
		if p != nil {
			c, _ := compile(p)
			was.add(c)
		}
	}
	was.index()
	return was
}

// add puts a policy into a Set that is being made; index completes that.
func (s *Set) add(c *compiled) {
	switch {
	case c.targets == 0:
	case c.operator:
		s.operators.list = append(s.operators.list, c)
	default:
		s.users.list = append(s.users.list, c)
	}
}

func (s *Set) index() {
	s.users.index()
	s.operators.index()
}

// compile compiles one policy.
func compile(p *meta.Policy) (c *compiled, problems []error) {
	wrong := func(field, got, want string) {
		problems = append(problems, &Error{VHost: p.VHost, Policy: p.Name, Operator: p.Operator, Field: field, Got: got, Want: want})
	}
	if p.Name == "" {
		wrong("name", "nothing", "a name")
	}
	re, err := compilePattern(p.Pattern)
	if err != nil {
		wrong("pattern", "'"+shorten([]byte(p.Pattern))+"'",
			fmt.Sprintf("a regular expression (%v)", err))
	}
	targets, ok := applyTo[p.ApplyTo]
	if !ok {
		wrong("apply-to", "'"+shorten([]byte(p.ApplyTo))+"'", applyToNames)
	}
	usable := len(problems) == 0
	settings, more := parseDefinition(p)
	problems = append(problems, more...)
	if !usable || len(settings) == 0 {
		return &compiled{}, problems
	}
	c = &compiled{name: p.Name, operator: p.Operator, priority: p.Priority, targets: targets, pattern: re, settings: settings}
	for _, s := range settings {
		c.keys |= 1 << s.key
		c.unfit |= skippedByRabbitMQ[keys[s.key].name]
		// Adding replay to a policy must not take that policy from streams.
		if k := &keys[s.key]; k.targets&queues != 0 && k.name != KeyReplay {
			c.foreign |= queues &^ k.targets
		}
	}
	return c, problems
}

// ForQueue applies the policies to a queue. An unknown queueType counts as "classic".
func (s *Set) ForQueue(name, queueType string) Effective {
	e := s.effective(targetOf(queueType), name, queueType)
	byPrefix := s != nil && s.rules.SessionsByPrefix
	if q := (meta.Queue{Name: name, Type: queueType}); q.Role() == meta.RoleSession || byPrefix && strings.HasPrefix(name, meta.SessionPrefix) {
		e.spareSession(byPrefix)
	}
	return e
}

// ForExchange applies the policies to an exchange. All exchange types have the same keys.
func (s *Set) ForExchange(name, exchangeType string) Effective {
	return s.effective(exchange, name, exchangeType)
}

func (s *Set) effective(on target, name, kind string) Effective {
	e := Effective{Type: kind, on: on}
	if s == nil {
		return e
	}
	var users, operators choice
	var found [8]*compiled
	e.Policy = users.make(s, s.applicable(s.users.match(found[:0], on, name), on), on, &e)
	e.OperatorPolicy = operators.make(s, s.applicable(s.operators.match(found[:0], on, name), on), on, &e)
	if users.count+operators.count == 0 {
		return e
	}
	e.Values = make([]Value, 0, min(users.count+operators.count, len(keys)))
	for i := range keys {
		from := users.from[i]
		if o := operators.from[i]; from.by == nil || o.by != nil && keys[i].operatorWins(o.value, from.value) {
			from = o
		}
		if from.by != nil {
			e.Values = append(e.Values, newValue(&keys[i], from.value, from.by.origin()))
		}
	}
	return e
}

// operatorWins reports whether the value of an operator policy replaces that of a policy.
func (k *key) operatorWins(operator, user value) bool {
	if k.rule == minimum || k.rule == limit || k.rule == slowest {
		return k.rule.less(operator, user)
	}
	return true
}

func (c *compiled) origin() Origin {
	if c.operator {
		return Origin{Source: OperatorPolicy, Policy: c.name}
	}
	return Origin{Source: Policy, Policy: c.name}
}

// choice holds the winning value of each key among either the policies or the operator policies.
type choice struct {
	from [keyCount]struct {
		by    *compiled // nil for none
		value value
	}
	count int // keys with a value
}

// applicable selects the matching policies that apply. Without merging, that is the first whose
// keys all exist for the queue's type, as in RabbitMQ, or else the first.
func (s *Set) applicable(matching []*compiled, on target) []*compiled {
	if s.merge || len(matching) < 2 {
		return matching
	}
	i := max(0, slices.IndexFunc(matching, func(p *compiled) bool { return p.foreign&on == 0 || s.rules.Strict && p.unfit&on == 0 }))
	return matching[i : i+1]
}

// make fills c from list, records skipped keys and ties in e, and returns the first policy's name.
func (c *choice) make(set *Set, list []*compiled, on target, e *Effective) (first string) {
	for i, p := range list {
		if i == 0 {
			first = p.name
		}
		for _, s := range p.settings {
			k, from := &keys[s.key], &c.from[s.key]
			why := k.whyNot(on)
			if why == "" && set.spares(p, k, on) {
				why = "RabbitMQ skips this policy for this type of queue, and queue.strict_policies is set"
			}
			switch {
			case why != "":
				e.Skipped = append(e.Skipped, Skipped{Policy: p.name, Operator: p.operator, Key: k.name, Why: why})
			case from.by == nil:
				from.by, from.value = p, s.value
				c.count++
			case from.by.priority == p.priority && from.value != s.value:
				e.Ties = append(e.Ties, Tie{Operator: p.operator, Key: k.name, Used: from.by.name, Other: p.name})
			}
		}
	}
	return first
}

func (p *compiled) setsDeadLetters() bool {
	return slices.ContainsFunc(p.settings, func(s setting) bool { return keys[s.key].name == "dead-letter-exchange" })
}
