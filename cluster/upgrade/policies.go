package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// strictPolicies and sessionPolicies take one step each from Survey.Policies to NewPolicies.
func (f *finder) strictPolicies()  { f.comparePolicies(f.Policies, f.halfway()) }
func (f *finder) sessionPolicies() { f.comparePolicies(f.halfway(), f.NewPolicies) }

func (f *finder) halfway() policy.Rules {
	r := f.Policies
	r.Strict = f.NewPolicies.Strict
	return r
}

// comparePolicies finds the queues to which two sets of rules give different policies or settings.
func (f *finder) comparePolicies(from, to policy.Rules) {
	if from == to {
		return
	}
	for v := range f.State.VHosts() {
		set := policy.Of(f.State, v.Name)
		before, after := set.Under(from), set.Under(to)
		for q := range f.State.QueuesIn(v.Name) {
			f.compareQueue(q, before.ForQueue(q.Name, q.Type), after.ForQueue(q.Name, q.Type))
		}
	}
}

func (f *finder) compareQueue(q *meta.Queue, before, after policy.Effective) {
	args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
	was, _ := policy.QueueSettings(args, before)
	will, _ := policy.QueueSettings(args, after)
	text := differences(keysOf(&before, &was), keysOf(&after, &will))
	if text == "" {
		return
	}
	f.add(q.VHost, "queue", q.Name, text)
}

// keysOf returns the names and keys of a queue's policies, with the default delivery limit.
func keysOf(e *policy.Effective, s *policy.Settings) map[string]any {
	keys := e.Definition()
	if s.DeliveryLimit != policy.None {
		keys["delivery-limit"] = s.DeliveryLimit
	}
	keys["policy"], keys["operator policy"] = e.Policy, e.OperatorPolicy
	return keys
}

func differences(before, after map[string]any) string {
	show := func(v any) any {
		if v == nil {
			return "none"
		}
		return v
	}
	all := maps.Clone(before)
	maps.Copy(all, after)
	var list []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if before[key] != after[key] {
			list = append(list, fmt.Sprintf("%s: %v -> %v", key, show(before[key]), show(after[key])))
		}
	}
	return strings.Join(list, ", ")
}
