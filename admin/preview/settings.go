package preview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// effect is an Effect that is being worked out.
type effect struct {
	*adminv1.Effect
	says    []string // how its settings change
	costs   []string // what happens to its present messages
	risks   []string // new ways to lose messages
	changed bool
	// endangered says that undo should keep its messages, but is short of space.
	endangered bool
}

func (e *effect) cost(format string, args ...any) {
	e.costs = append(e.costs, fmt.Sprintf(format, args...))
}

func (e *effect) risk(format string, args ...any) {
	e.risks = append(e.risks, fmt.Sprintf(format, args...))
}

func (e *effect) say(warning bool, format string, args ...any) {
	e.says, e.Warning = append(e.says, fmt.Sprintf(format, args...)), e.Warning || warning
}

// side is a queue or exchange before or after the change.
type side struct {
	policy.Effective
	set    policy.Settings
	values map[string]any // that arguments and policies put in force, by key
}

func resolve(by func(wire.Table, policy.Effective) (policy.Settings, policy.Origins), arguments []byte, e policy.Effective) *side {
	args, _ := wire.ParseTable(arguments) // validated before they were stored
	set, origins := by(args, e)
	s := &side{e, set, e.Definition()}
	for _, f := range args {
		if key := policy.KeyOfArgument(f.Name); origins[key].Source == policy.Argument {
			s.values[key] = f.Value.ByValue().Int
			if f.Value.Kind == wire.KindString {
				s.values[key] = f.Value.Str
			}
		}
	}
	return s
}

func resolveQueue(q *meta.Queue, set *policy.Set, rules policy.Rules) *side {
	s := resolve(policy.QueueSettings, q.Arguments, set.ForQueue(q.Name, q.Type))
	rules.Adapt(&s.set, q)
	return s
}

func resolveExchange(x *meta.Exchange, set *policy.Set) *side {
	return resolve(policy.ExchangeSettings, x.Arguments, set.ForExchange(x.Name, x.Type))
}

// follows reports whether a policy applies, also beside others in a vhost that merges them.
func (s *side) follows(o policy.Origin) bool {
	return slices.Contains(leading(s.Effective), o) || slices.ContainsFunc(s.Values, func(v policy.Value) bool { return v.Origin == o })
}

func leading(e policy.Effective) []policy.Origin {
	return []policy.Origin{{Source: policy.Policy, Policy: e.Policy}, {Source: policy.OperatorPolicy, Policy: e.OperatorPolicy}}
}

// exchanges reports the effects on exchanges, and notes whether they change routes.
func (c *comparison) exchanges(report func(*effect)) {
	if c.policySteps() == 0 && c.Deletes.empty() && len(c.Alters.Exchanges) == 0 {
		return
	}
	deleted := map[string]bool{}
	for _, x := range c.Deletes.Exchanges {
		deleted[x.Name] = true
	}
	for x := range c.state.ExchangesIn(c.VHost) {
		if c.ctx.Err() != nil {
			return
		}
		e := &effect{Effect: &adminv1.Effect{Vhost: x.VHost, Kind: "exchange", Name: x.Name}}
		was, will, offered := resolveExchange(x, c.before), resolveExchange(c.altered.exchange(x), c.after), c.offered.ForExchange(x.Name, x.Type)
		switch store := c.delayStore(x); {
		case store != nil && (deleted[x.Name] || c.autoDeletes(x)):
			e.changed, e.Uncounted = true, true
			e.say(false, "is deleted")
			c.deletes(e, store)
		case len(was.Values)+len(will.Values)+len(offered.Values) > 0, c.altered.exchanges[x.Name] != nil:
			e.compare(was, will, offered)
			c.reroutes = c.reroutes || len(e.says) > 0
		}
		report(e)
	}
}

// delayStore returns the queue that holds the delayed messages of x, or nil.
func (c *comparison) delayStore(x *meta.Exchange) *meta.Queue {
	for _, store := range c.state.Stores(x) {
		if store.Role() == meta.RoleDelay {
			return store
		}
	}
	return nil
}

// autoDeletes reports whether x goes with its last binding.
func (c *comparison) autoDeletes(x *meta.Exchange) bool {
	return x.AutoDelete && !c.Deletes.empty() && c.routes.result().Exchange(x.Name) == nil
}

// queue describes the new settings of b.
func (c *comparison) queue(b *backlog) *effect {
	e := &effect{Effect: &adminv1.Effect{Vhost: b.VHost, Kind: "queue", Name: b.Name}}
	if b.deleted {
		e.changed = true
		e.say(false, "is deleted")
		return e
	}
	if b.next.Type != b.Type {
		e.say(false, "becomes a %s queue", b.next.Type)
		if cluster.TypeByPolicy(c.after, b.next) != b.next.Type {
			e.say(true, "the policy key queue-type will convert it back")
		}
		if b.was.set.AtLeastOnce && b.content().letters.n > 0 {
			e.say(true, "cannot be converted while %d dead letters wait for their queues", b.content().letters.n)
		}
	}
	e.compare(b.was, b.will, c.offered.ForQueue(b.Name, b.next.Type))
	c.risks(e, b)
	return e
}

// compare describes the change of policies and keys.
func (e *effect) compare(was, will *side, offered policy.Effective) {
	now := leading(will.Effective)
	for i, old := range leading(was.Effective) {
		if old.Policy == "" || will.follows(old) {
			continue
		}
		if e.Displaced = append(e.Displaced, strings.ToValidUTF8(old.Policy, "\uFFFD")); now[i].Policy == "" {
			e.say(false, "no longer follows %v", old)
		} else {
			e.say(true, "%v displaces '%s'", now[i], old.Policy)
		}
	}
	var lost, got []string
	for _, key := range slices.Sorted(maps.Keys(was.values)) {
		if will.values[key] == nil {
			e.LostKeys, lost = append(e.LostKeys, key), append(lost, fmt.Sprintf("%s=%#v", key, was.values[key]))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(will.values)) {
		if old, v := was.values[key], will.values[key]; old == nil {
			got = append(got, fmt.Sprintf("%s=%#v", key, v))
		} else if old != v {
			got = append(got, fmt.Sprintf("%s=%#v (was %#v)", key, v, old))
		}
	}
	if lost != nil {
		e.say(true, "loses %s", strings.Join(lost, ", "))
	}
	if got != nil {
		e.say(false, "gets %s", strings.Join(got, ", "))
	}
	e.changed = len(e.says) > 0
	for i, o := range leading(offered) {
		if o.Policy != "" && !will.follows(o) {
			e.say(true, "ignores %v, because '%s' comes first", o, now[i].Policy)
		}
	}
}
