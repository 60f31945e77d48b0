package preview

import (
	"cmp"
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
	says    []string
	changed bool
	unknown bool // the queue may discard messages, and does not say how many it has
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
			if s.values[key] = f.Value.Int; f.Value.Kind == wire.KindString {
				s.values[key] = f.Value.Str
			}
		}
	}
	return s
}

// follows reports whether a policy applies, also beside others in a vhost that merges them.
func (s *side) follows(o policy.Origin) bool {
	return slices.Contains(leading(s.Effective), o) || slices.ContainsFunc(s.Values, func(v policy.Value) bool { return v.Origin == o })
}

func leading(e policy.Effective) []policy.Origin {
	return []policy.Origin{{Source: policy.Policy, Policy: e.Policy}, {Source: policy.OperatorPolicy, Policy: e.OperatorPolicy}}
}

func (c *comparison) exchange(x *meta.Exchange) *effect {
	e := &effect{Effect: &adminv1.Effect{Vhost: x.VHost, Kind: "exchange", Name: x.Name}}
	was := resolve(policy.ExchangeSettings, x.Arguments, c.before.ForExchange(x.Name, x.Type))
	will := resolve(policy.ExchangeSettings, x.Arguments, c.after.ForExchange(x.Name, x.Type))
	if offered := c.offered.ForExchange(x.Name, x.Type); len(was.Values)+len(will.Values)+len(offered.Values) > 0 {
		e.compare(was, will, offered)
	}
	return e
}

func (c *comparison) queue(q *meta.Queue) *effect {
	e := &effect{Effect: &adminv1.Effect{Vhost: q.VHost, Kind: "queue", Name: q.Name}}
	if c.Deleted[q.Name] {
		e.changed = true
		e.say(false, "is deleted")
		if e.Discarded = held(c.figuresOf(e, q)); e.Discarded > 0 {
			e.say(true, "discards %d messages", e.Discarded)
		}
		return e
	}
	next := *q
	if next.Type = cmp.Or(c.Types[q.Name], cluster.TypeByPolicy(c.after, q)); next.Type != q.Type {
		e.say(false, "becomes a %s queue", next.Type)
		if cluster.TypeByPolicy(c.after, &next) != next.Type {
			e.say(true, "the policy key queue-type will convert it back")
		}
	}
	was := resolve(policy.QueueSettings, q.Arguments, c.before.ForQueue(q.Name, q.Type))
	will := resolve(policy.QueueSettings, q.Arguments, c.after.ForQueue(q.Name, next.Type))
	if e.compare(was, will, c.offered.ForQueue(q.Name, next.Type)); e.changed {
		c.atOnce(e, q, &was.set, &will.set)
		c.later(e, q, &was.set, &will.set)
	}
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
