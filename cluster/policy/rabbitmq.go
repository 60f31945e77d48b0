package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
)

// RabbitMQ is a server from or to which queues are migrated. Its API reports policies and arguments, but
// not their result, so its methods hold the rules that differ from those of this package.
type RabbitMQ struct {
	Version      string   // an unknown one counts as 4.2
	Deduplicates bool     // it has the plugin rabbitmq_message_deduplication
	Plugins      []string // the enabled ones; nil if they are unknown
	// Permits holds the deprecated features about which it has said whether they may be used.
	Permits map[string]bool
}

// Features that RabbitMQ has deprecated, by its names. From 4.3 on it denies them by default.
const (
	GlobalPrefetch  = "global_qos"
	MasterLocator   = "queue_master_locator"
	TransientQueues = "transient_nonexcl_queues"
)

// Denies reports whether a deprecated feature is switched off at r.
func (r RabbitMQ) Denies(feature string) bool {
	if permitted, known := r.Permits[feature]; known {
		return !permitted
	}
	return !r.Before(4, 3)
}

// Before reports whether r is older than a release.
func (r RabbitMQ) Before(major, minor int) bool {
	return r.BeforePatch(major, minor, 0)
}

// BeforePatch is Before for a release within a series.
func (r RabbitMQ) BeforePatch(major, minor, patch int) bool {
	var own series
	_, _ = fmt.Sscanf(cmp.Or(r.Version, "4.2"), "%d.%d.%d", &own[0], &own[1], &own[2]) // a missing number is 0
	return slices.Compare(own[:], []int{major, minor, patch}) < 0
}

// Resolve returns the settings of a queue or exchange at r. e holds what r's policies give to it.
func (r RabbitMQ) Resolve(args wire.Table, e Effective) (Settings, InForce) {
	// Only the winner of each key is passed on, so the rules here have nothing left to choose.
	var winners wire.Table
	rest := Effective{Type: e.Type, on: cmp.Or(e.on, classic)}
	for _, k := range known {
		k.rule = r.ruleOf(&k, rest.on)
		v, from, found := k.winner(args, &e, rest.on)
		switch {
		case !found && k.name == "delivery-limit" && r.Before(4, 0):
			winners = winners.Set(k.argument, wire.Int64(None))
		case !found || r.ignores(&k, v, rest.on):
		case from.Source == Argument:
			arg, _ := args.Get(k.argument)
			winners = winners.Set(k.argument, arg)
		default:
			rest.Values = append(rest.Values, newValue(&k, v, from))
		}
	}
	slices.SortFunc(rest.Values, func(a, b Value) int { return strings.Compare(a.Key, b.Key) })
	s, _ := QueueSettings(winners, rest)
	return s, InForceOf(winners, rest)
}

func (r RabbitMQ) ruleOf(k *key, on target) rule {
	switch {
	case k.name == "overflow" && on == classic:
		return argumentFirst
	case k.name == "overflow", k.name == "expires" && on == quorum && r.Before(4, 0):
		return policyFirst
	}
	return k.rule
}

// ignores reports whether r stores a value without acting on it.
func (r RabbitMQ) ignores(k *key, v value, on target) bool {
	switch k.argument {
	case "x-ack-lease", "x-group-by", "x-group-max-in-flight", "x-dispatch", "x-max-delivery-rate",
		"x-cache-size", "x-cache-ttl", "x-deduplication-header":
		return true
	case "x-message-deduplication":
		return !r.Deduplicates || on != classic
	case "x-max-priority":
		return on != classic
	case "x-overflow":
		return on == quorum && v.text == "reject-publish-dlx"
	case "x-consumer-timeout":
		return r.Before(3, 12)
	case "x-consumer-disconnected-timeout", "x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max":
		return on != quorum || r.Before(4, 3)
	}
	return false
}

// Choose returns the name of the policy or operator policy of s that r applies to an object, or "". It
// serves where r reports no choice, or only an earlier one, which then decides a tie.
func (r RabbitMQ) Choose(s *Set, operator bool, name, kind, earlier string) string {
	policies, on := &s.users, targetOfKind(kind)
	if operator {
		policies = &s.operators
	}
	var best *compiled
	for _, p := range policies.match(nil, on, name) {
		switch {
		case slices.ContainsFunc(p.settings, func(s setting) bool { return r.skips(keys[s.key].name, on) }):
		case best == nil, p.name == earlier && p.priority == best.priority:
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.name
}

// skips reports whether a key keeps r from applying a policy to a type of queue.
func (r RabbitMQ) skips(key string, on target) bool {
	if on == classic && r.Before(3, 11) {
		switch key {
		case "max-in-memory-length", "max-in-memory-bytes":
			return false
		case "queue-leader-locator":
			return true
		}
	}
	return skippedByRabbitMQ[key]&on != 0
}
