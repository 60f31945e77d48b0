package policy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Lack is a feature of one object that RabbitMQ does not have.
type Lack struct {
	Feature string // such as "the key history"
	Outcome string // what becomes of it, such as LeftOut
	Refused bool   // RabbitMQ refuses an object that has the feature
}

// Outcomes of many lacks.
const (
	LeftOut  = "is left out"
	NoEffect = "has no effect there"
)

// Needs returns what becomes of a feature that only a plugin has, and whether it can stay.
func (r RabbitMQ) Needs(feature, plugin string) (_ []Lack, stays bool) {
	feature = fmt.Sprintf("%s, without the plugin rabbitmq_%s,", feature, plugin)
	switch {
	case r.Plugins == nil:
		return []Lack{{feature, "makes the import fail", true}}, true
	// RabbitMQ lists rabbitmq_shovel_management, for one, but not the plugin that it brings along.
	case slices.ContainsFunc(r.Plugins, func(name string) bool { return strings.Contains(name, plugin) }):
		return nil, true
	}
	return []Lack{{feature, LeftOut, true}}, false
}

// series is a major, a minor and a patch version of RabbitMQ. The zero value stands for none.
type series [3]int

func (r RabbitMQ) has(first series) bool {
	return first != series{} && !r.BeforePatch(first[0], first[1], first[2])
}

// oldest is the first release that a migration supports.
var oldest = series{3, 10}

// rabbitKeys says from which release on RabbitMQ takes a key. It refuses all others, so a new key of
// brokerd needs no row.
var rabbitKeys = map[string]struct {
	policy, operator series
	plugin           string
}{
	"alternate-exchange":            {policy: oldest},
	"consumer-disconnected-timeout": {policy: series{4, 3}},
	"consumer-timeout":              {policy: series{3, 12}},
	"dead-letter-exchange":          {policy: oldest},
	"dead-letter-routing-key":       {policy: oldest},
	"dead-letter-strategy":          {policy: oldest},
	"delayed-retry-max":             {policy: series{4, 3, 1}, operator: series{4, 3, 1}},
	"delayed-retry-min":             {policy: series{4, 3, 1}, operator: series{4, 3, 1}},
	"delayed-retry-type":            {policy: series{4, 3, 1}, operator: series{4, 3, 1}},
	"delivery-limit":                {policy: oldest, operator: oldest},
	"expires":                       {policy: oldest, operator: oldest},
	"federation-upstream":           {policy: oldest, plugin: "federation"},
	"federation-upstream-pattern":   {policy: oldest, plugin: "federation"},
	"federation-upstream-set":       {policy: oldest, plugin: "federation"},
	"initial-cluster-size":          {policy: oldest},
	"max-age":                       {policy: oldest},
	"max-in-memory-bytes":           {policy: oldest, operator: oldest},
	"max-in-memory-length":          {policy: oldest, operator: oldest},
	"max-length":                    {policy: oldest, operator: oldest},
	"max-length-bytes":              {policy: oldest, operator: oldest},
	"message-ttl":                   {policy: oldest, operator: oldest},
	"overflow":                      {policy: oldest, operator: series{4, 0}},
	"queue-leader-locator":          {policy: oldest},
	"queue-master-locator":          {policy: oldest, operator: series{4, 0}},
	"queue-mode":                    {policy: oldest},
	"queue-version":                 {policy: oldest, operator: series{4, 0}},
	"routing-key":                   {policy: oldest, plugin: "sharding"},
	"shards-per-node":               {policy: oldest, plugin: "sharding"},
	"stream-filter-size-bytes":      {policy: series{3, 13}},
	"stream-max-segment-size-bytes": {policy: oldest},
	"target-group-size":             {policy: series{3, 13}, operator: series{3, 13}},
}

// substitute returns the nearest value of a key that r takes. It reports false if the key had better
// be missing.
func (r RabbitMQ) substitute(k *key, v value, from Source) (_ value, stays bool) {
	switch {
	case k.name == "overflow" && v.text == "block-publish":
		return value{text: "reject-publish"}, true
	case k.name == "queue-leader-locator" && v.text == "min-masters" && (from == Policy || r.Before(4, 0)):
		return value{text: "balanced"}, true
	case strings.HasSuffix(k.name+k.argument, "queue-master-locator") && (v.text == "least-leaders" || v.text == "balanced") && r.Before(4, 0):
		return value{text: "min-masters"}, true
	case k.name == "delivery-limit" && v.number < 0 && r.Before(4, 0): // it has no default limit
		return v, false
	}
	return v, true
}

// Policy returns p as r takes it, or nil if nothing of it is left.
func (r RabbitMQ) Policy(p *meta.Policy) (_ *meta.Policy, lacks []Lack) {
	settings, _ := parseDefinition(p) // invalid keys have no effect
	definition := make(map[string]any)
	for _, s := range settings {
		k := &keys[s.key]
		v, lacked, stays := r.policyValue(k, s.value, p.Operator)
		lacks = append(lacks, lacked...)
		if stays && k.domain.text {
			definition[k.name] = v.text
		} else if stays {
			definition[k.name] = v.number
		}
	}
	if len(definition) == 0 {
		return nil, append(lacks, Lack{Feature: "a policy with no key left", Outcome: LeftOut + ", so one of lower priority may apply"})
	}
	out := *p
	if on := applyTo[p.ApplyTo]; r.Before(3, 12) && (on == classic || on == quorum || on == stream) {
		out.ApplyTo = "queues"
		lacks = append(lacks, Lack{"apply-to " + p.ApplyTo, "becomes queues", true})
	}
	out.Definition, _ = json.Marshal(definition) // numbers and strings always encode
	return &out, lacks
}

func (r RabbitMQ) policyValue(k *key, v value, operator bool) (_ value, _ []Lack, stays bool) {
	row, feature := rabbitKeys[k.name], "the key "+k.name
	first := row.policy
	if operator {
		first = row.operator
	}
	nearest, stays := r.substitute(k, v, Policy)
	switch {
	case !stays, !r.has(first), k.name == "queue-master-locator" && r.Denies(MasterLocator):
		return v, []Lack{{feature, LeftOut, true}}, false
	case nearest != v:
		return nearest, []Lack{{k.name + " " + v.text, "becomes " + nearest.text, true}}, true
	case row.plugin != "":
		lacks, stays := r.Needs(feature, row.plugin)
		return v, lacks, stays
	}
	return v, nil, true
}

// refuses reports whether r refuses an argument that a type of queue takes here.
func (r RabbitMQ) refuses(f wire.Field, on target) bool {
	switch f.Name {
	case "x-delivery-limit":
		return on == classic
	case "x-queue-leader-locator":
		return on == classic && r.Before(4, 0)
	case "x-max-priority", "x-queue-mode":
		return on == quorum
	case "x-queue-version":
		return on == quorum || (f.Value.Int == 1 && !r.Before(4, 3))
	case "x-queue-master-locator":
		return on == quorum || r.Denies(MasterLocator)
	case "x-consumer-timeout", "x-consumer-disconnected-timeout", "x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max":
		return on != quorum && !r.Before(4, 3) // earlier releases do not know them
	}
	return false
}

// Arguments returns the arguments with which r takes a queue of a type. Those that it merely ignores
// stay, because applications go on declaring them.
func (r RabbitMQ) Arguments(queueType string, args wire.Table) (taken wire.Table, lacks []Lack) {
	const undeclarable = ", and applications must no longer declare it"
	on := targetOf(queueType)
	for _, f := range args {
		i := slices.IndexFunc(known, func(k key) bool { return k.argument == f.Name })
		if i < 0 {
			taken = append(taken, f)
			continue
		}
		k, feature := &known[i], fmt.Sprintf("the argument %s of a %s queue", f.Name, cmp.Or(queueType, typeClassic))
		v, acts := k.fromArgument(args, on)
		nearest, stays := r.substitute(k, v, Argument)
		switch {
		case r.refuses(f, on), !stays:
			lacks = append(lacks, Lack{feature, LeftOut + undeclarable, stays})
			continue
		case nearest != v:
			f.Value = wire.String(nearest.text)
			lacks = append(lacks, Lack{f.Name + " " + v.text, "becomes " + nearest.text + undeclarable, true})
		case acts && r.ignores(k, v, on):
			lacks = append(lacks, Lack{Feature: feature, Outcome: NoEffect})
		}
		taken = append(taken, f)
	}
	return taken, lacks
}
