package policy

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Exchange stands in place of a queue type where a function takes the kind of a queue or exchange.
const Exchange = "exchange"

func targetOfKind(kind string) target {
	if kind == Exchange {
		return exchange
	}
	return targetOf(kind)
}

// For is ForQueue, or ForExchange for the kind Exchange.
func (s *Set) For(name, kind string) Effective {
	if kind == Exchange {
		return s.ForExchange(name, "")
	}
	return s.ForQueue(name, kind)
}

// Given returns what a policy and an operator policy give to an object of a kind, whatever their
// patterns say. Either may be nil.
func Given(kind string, policies ...*meta.Policy) Effective {
	s := new(Set)
	for _, p := range policies {
		if p != nil {
			settings, _ := parseDefinition(p) // invalid keys have no effect
			s.add(&compiled{name: p.Name, operator: p.Operator, targets: all, pattern: pattern{whole: true}, settings: settings})
		}
	}
	s.index()
	return s.effective(targetOfKind(kind), "", kind)
}

// Allows reports whether a policy or an operator policy can set a key for an object of a kind.
func Allows(key, kind string, operator bool) bool {
	i := keyOf(key)
	return i >= 0 && keys[i].targets&targetOfKind(kind) != 0 && (!operator || keys[i].operator())
}

// InForce holds the settings that decide what happens to the messages of a queue or exchange. The
// values are int64 or string, by policy key or else by argument name. A setting that is switched off
// is missing, so two objects that treat messages alike have equal maps, whatever their types are.
type InForce map[string]any

// switchedOff holds the values that mean the same as a missing key.
var switchedOff = map[string]any{
	"delivery-limit": int64(None), "overflow": "drop-head", "delayed-retry-type": "disabled", "dispatch": "round-robin",
	"x-max-priority": int64(0), "x-single-active-consumer": int64(0), "x-message-deduplication": int64(0),
}

// InForceOf resolves arguments and policies as QueueSettings and ExchangeSettings do.
func InForceOf(args wire.Table, e Effective) InForce {
	f := make(InForce)
	for i := range known {
		k := &known[i]
		v, _, found := k.winner(args, &e, cmp.Or(e.on, classic))
		switch name := cmp.Or(k.name, k.argument); {
		case !found || !k.treatsMessages():
		case k.domain.text:
			f[name] = v.text
		default:
			f[name] = v.number
		}
	}
	s, _ := QueueSettings(args, e)
	f["delivery-limit"] = s.DeliveryLimit
	if !s.DeadLetters {
		delete(f, "dead-letter-routing-key")
	}
	if !s.AtLeastOnce {
		delete(f, "dead-letter-strategy")
	}
	maps.DeleteFunc(f, func(key string, v any) bool { return v == switchedOff[key] })
	return f
}

// treatsMessages is false for the keys that only place a queue, or keep records beside it.
func (k *key) treatsMessages() bool {
	if k.name == KeyUndo || k.name == KeyReplay || k.name == "initial-cluster-size" {
		return false
	}
	return k.set != nil || strings.HasPrefix(k.name, "federation-upstream")
}

// Value returns the value with which a policy asks for f's setting of a key. It is nil for a missing
// setting that no value switches off.
func (f InForce) Value(key string) any { return cmp.Or(f[key], switchedOff[key]) }

// Differences returns the sorted keys in which f and other differ.
func (f InForce) Differences(other InForce) (keys []string) {
	for key, v := range f {
		if other[key] != v {
			keys = append(keys, key)
		}
	}
	for key := range other {
		if f[key] == nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Harsher returns the keys by which a queue with f may discard a message that one with other keeps.
func (f InForce) Harsher(other InForce) (keys []string) {
	bound := func(v any) int64 {
		switch v := v.(type) {
		case int64:
			return v
		case string:
			ms, _ := ParseAge(v)
			return ms
		}
		return math.MaxInt64
	}
	for _, key := range f.Differences(other) {
		tighter := slices.Contains(discarding, key) && bound(f[key]) < bound(other[key])
		unguarded := (key == "dead-letter-exchange" || key == "overflow") && f[key] == nil
		if tighter || unguarded {
			keys = append(keys, key)
		}
	}
	return keys
}
