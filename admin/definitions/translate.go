package definitions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	rules "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// MigrationPrefix begins the names of what a migration creates for itself. Its policies imitate
// RabbitMQ, which therefore needs none of them.
const MigrationPrefix = "brokerd.migration."

// Target is a RabbitMQ that is to get this cluster's definitions. It is the one place that decides what
// becomes of them there, for exports and for migrations.
type Target struct {
	rules.RabbitMQ
	// TypeHere returns the default queue type of a vhost in this cluster.
	TypeHere func(vhost string) string
	// TypesThere holds the default queue types that must stay as they are, by vhost. Other vhosts get
	// the one that they have here.
	TypesThere map[string]string
	// HasQuorumQueue is nil if the target's queues are unknown.
	HasQuorumQueue func(vhost, name string) bool
}

// Lack is a feature of an object that the target does not have.
type Lack struct {
	rules.Lack
	Object string // such as "queue 'orders' in vhost '/'"
}

// Translation is definitions that a target takes, and how they differ from those of this cluster.
type Translation struct {
	*Definitions
	Lacks []Lack
	// refusals is what the target would not take of the untranslated definitions.
	refusals []Lack
}

// Translate returns what the target takes of exported definitions.
func (t Target) Translate(d *Definitions) *Translation {
	taken := *d
	taken.items = make(map[Kind][]item)
	out := &Translation{Definitions: &taken}
	for _, k := range kinds {
		for _, i := range d.items[k] {
			translated, lacks := t.translate(i)
			if translated != nil && ownerOf(i) != meta.ParkingVHost {
				taken.add(withoutOwner(translated))
			}
			for _, l := range lacks {
				out.Lacks = append(out.Lacks, Lack{l, describe(i)})
			}
			if q, ok := i.(*queue); ok { // a plain export has the present type, not the declared one
				_, lacks = t.Arguments(q.Type, q.arguments())
			}
			for _, l := range lacks {
				if l.Refused {
					out.refusals = append(out.refusals, Lack{l, describe(i)})
				}
			}
		}
	}
	return out
}

// translate returns nil for an item that is left out.
func (t Target) translate(i item) (item, []rules.Lack) {
	switch i := i.(type) {
	case *vhost:
		return t.vhost(*i)
	case *user:
		return userForRabbitMQ(*i)
	case *parameter:
		return t.parameter(*i)
	case *policy:
		if strings.HasPrefix(i.Name, MigrationPrefix) {
			return nil, nil
		}
		p, lacks := t.Policy(&i.Policy)
		if p == nil {
			return nil, lacks
		}
		return &policy{Policy: *p}, lacks
	case *exchange:
		return t.exchange(i)
	case *queue:
		q, lacks := t.Queue(i.Queue)
		return &queue{Queue: q}, lacks
	}
	return i, nil
}

func (t Target) vhost(v vhost) (_ item, lacks []rules.Lack) {
	if v.Policies == meta.PoliciesMerged {
		v.Policies = meta.PoliciesFirst
		lacks = append(lacks, rules.Lack{Feature: "the merging of policies", Outcome: "ends, so only the one with the highest priority applies"})
	}
	v.DefaultQueueType = t.typeThere(v.Name)
	return &v, lacks
}

func userForRabbitMQ(u user) (_ item, lacks []rules.Lack) {
	u.limits, lacks = limitsForRabbitMQ(u.limits)
	if u.HashAlgorithm == meta.HashArgon2id {
		u.withheld = len(u.PasswordHash) > 0
		u.HashAlgorithm, u.PasswordHash = meta.HashSHA256, nil
	}
	return &u, lacks
}

func limitsForRabbitMQ(all cluster.Limits) (taken cluster.Limits, lacks []rules.Lack) {
	taken = cluster.Limits{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch name {
		case cluster.MaxConnections, cluster.MaxQueues, cluster.MaxChannels:
			taken[name] = all[name]
		default:
			lacks = append(lacks, refusedLack("the limit "+string(name)))
		}
	}
	return taken, lacks
}

func refusedLack(feature string) rules.Lack {
	return rules.Lack{Feature: feature, Outcome: rules.LeftOut, Refused: true}
}

// linkPlugins names the plugin for each component of links.
var linkPlugins = map[string]string{shovel.Component: "shovel", "federation-upstream": "federation", "federation-upstream-set": "federation"}

func (t Target) parameter(p parameter) (item, []rules.Lack) {
	switch {
	case p.HoldsUndoDefaults():
		return nil, []rules.Lack{{Feature: "the default for undo", Outcome: rules.LeftOut, Refused: !p.global()}}
	case p.global():
		return &p, nil
	case p.isLimits():
		all, _ := cluster.ParseLimits(p.Value) // checked before they were stored
		taken, lacks := limitsForRabbitMQ(all)
		if len(taken) == 0 {
			return nil, lacks
		}
		p.Value = appendLimits(nil, taken)
		return &p, lacks
	case linkPlugins[p.Component] != "":
		return t.link(p)
	}
	return nil, []rules.Lack{refusedLack("the component " + p.Component)}
}

func (t Target) link(p parameter) (item, []rules.Lack) {
	lacks, stays := t.Needs("the component "+p.Component, linkPlugins[p.Component])
	if p.Component == shovel.Component {
		var keys map[string]json.RawMessage
		_ = json.Unmarshal(p.Value, &keys) // a malformed one is disabled
		for _, key := range t.lackedShovelKeys() {
			if keys[key] != nil {
				delete(keys, key)
				lacks = append(lacks, refusedLack("the key "+key))
			}
		}
		p.Value, _ = json.Marshal(keys) // it has just been decoded
	}
	if p.disabled {
		return nil, append(lacks, rules.Lack{Feature: "a disabled link", Outcome: rules.LeftOut + ", because RabbitMQ would start it"})
	}
	if strings.Contains(string(p.Value), "password_file=") {
		lacks = append(lacks, rules.Lack{Feature: "password_file in a URI", Outcome: rules.NoEffect})
	}
	if !stays {
		return nil, lacks
	}
	return &p, lacks
}

func (t Target) lackedShovelKeys() []string {
	keys := []string{"src-exchange-queue", "dest-unroutable", "src-declarations", "dest-declarations"}
	if t.BeforePatch(4, 3, 5) {
		keys = append(keys, "src-delete-after-duration")
	}
	if t.Before(4, 3) {
		keys = append(keys, "src-consumer-name")
	}
	if t.Before(4, 0) {
		keys = append(keys, "src-predeclared", "dest-predeclared")
	}
	return keys
}

// ownerOf returns the vhost that an item is in, or that it defines.
func ownerOf(i item) string {
	if v, ok := i.(*vhost); ok {
		return v.Name
	}
	return i.in()
}

// describe names an item in a sentence.
func describe(i item) string {
	noun, name := strings.TrimSuffix(strings.ReplaceAll(string(i.kind()), "_", " "), "s"), i.label()
	switch i := i.(type) {
	case *policy:
		noun, name = "policy", i.Name
		if i.Operator {
			noun = "operator policy"
		}
	case *parameter:
		noun, name = cmp.Or(i.Component, noun), i.Name
	}
	if i.in() == "" {
		return fmt.Sprintf("%s '%s'", noun, name)
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", noun, name, i.in())
}

// Outcomes returns a sentence for each feature, which says what becomes of it and names its objects.
func Outcomes(lacks []Lack) []string {
	return byFeature(lacks, func(l Lack) string { return l.Feature + " " + l.Outcome })
}

// Refusals returns a sentence for each feature at which the import of the untranslated definitions fails.
func (t *Translation) Refusals() []string {
	return byFeature(t.refusals, func(l Lack) string {
		return "RabbitMQ refuses " + strings.TrimSuffix(l.Feature, ",") + " (see definitions export --for rabbitmq)"
	})
}

func byFeature(lacks []Lack, say func(Lack) string) (list []string) {
	objects := make(map[string][]string)
	for _, l := range lacks {
		text := say(l)
		objects[text] = append(objects[text], l.Object)
	}
	for _, text := range slices.Sorted(maps.Keys(objects)) {
		list = append(list, text+": "+strings.Join(objects[text], ", "))
	}
	return list
}
