package upgrade

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/share"
)

// Survey is what a plan needs to know of a cluster.
type Survey struct {
	State *meta.State
	// Topics are the settings mqtt.match_routing_keys and mqtt.sparkplug.
	Topics convert.TopicRules
	// Settings, if set, returns the settings of this node that a change gives another effect.
	Settings func(Change) []Setting
	// Pools is the memory of this node in which each vhost has a share.
	Pools []share.Named
	// FullCharges has the bytes under FullAccounts, for the vhosts that are then near their share.
	FullCharges map[string]int64
	// Orphans are the links that LinkAuthors would start.
	Orphans []Orphan
	// Policies are the rules in force, and NewPolicies those after the upgrade.
	Policies, NewPolicies policy.Rules
	// ShovelBacklog counts what a shovel has yet to take from its source. ok is false if that is unknown.
	ShovelBacklog func(*meta.Parameter) (messages uint64, ok bool)
}

// Effect is what a change does to one object.
type Effect struct {
	VHost, Kind, Name, Text string
	Discards                uint64 // at most, of the messages that are there now
	Uncounted               bool   // it may discard an unknown number
}

// Setting is what a change does to one setting of a node.
type Setting struct{ Key, Text string }

// Orphan is a shovel or upstream that has stopped because its author has lost a right.
type Orphan struct {
	*meta.Parameter
	Why error
}

// Effects returns what adopting c would do to stored objects.
func (s *Survey) Effects(c Change) []Effect {
	f := finder{Survey: s, change: c}
	if find := table[c].find; find != nil {
		find(&f)
	}
	return f.found
}

type finder struct {
	*Survey
	change Change
	found  []Effect
}

// add returns the new Effect, which is valid until the next call.
func (f *finder) add(vhost, kind, name, text string) *Effect {
	f.found = append(f.found, Effect{VHost: vhost, Kind: kind, Name: name, Text: text})
	return &f.found[len(f.found)-1]
}

func (f *finder) settings() {
	if f.Settings == nil {
		return
	}
	for _, s := range f.Settings(f.change) {
		f.add("", "setting", s.Key, s.Text)
	}
}

func (f *finder) orphans() {
	for _, o := range f.Orphans {
		f.add(o.VHost, o.Component, o.Name, fmt.Sprintf("has stopped (%v), and stays disabled until you enable it", o.Why))
	}
}

// shovelsWithout returns the shovels from an exchange that do not set a key.
func (f *finder) shovelsWithout(key string) (list []*meta.Parameter) {
	for p := range f.State.Parameters() {
		var keys map[string]any
		if p.Component == "shovel" && json.Unmarshal(p.Value, &keys) == nil && keys["src-exchange"] != nil && keys[key] == nil {
			list = append(list, p)
		}
	}
	return list
}

func (f *finder) droppingShovels() {
	for _, p := range f.shovelsWithout("dest-unroutable") {
		e := f.add(p.VHost, "shovel", p.Name, "drops unroutable messages; set dest-unroutable to keep them")
		n, ok := f.ShovelBacklog(p)
		e.Discards, e.Uncounted = n, !ok
	}
}

func (f *finder) exclusiveShovels() {
	for _, p := range f.shovelsWithout("src-exchange-queue") {
		f.add(p.VHost, "shovel", p.Name, "declares a durable queue at its source when it next connects")
	}
}

// sparkplugVersion finds the old form of a Sparkplug namespace in a key or a pattern.
var sparkplugVersion = regexp.MustCompile(`sp[AB]v\d+(\\?\.|\[\.\])`)

func (f *finder) sparkplugKeys() {
	if !f.Topics.Sparkplug {
		return
	}
	for b := range f.State.Bindings() {
		// The new keys have one word less, so a pattern that counts words changes too.
		counts := strings.HasPrefix(b.RoutingKey, "*.") && b.Source == "amq.topic" && !strings.HasPrefix(b.Destination, meta.SessionPrefix)
		if counts || sparkplugVersion.MatchString(b.RoutingKey) {
			f.add(b.VHost, "binding", b.Source+" -> "+b.Destination, fmt.Sprintf("%q may miss the new keys; bind those too", b.RoutingKey))
		}
	}
	for p := range f.State.TopicPermissions() {
		if sparkplugVersion.MatchString(p.Write + " " + p.Read) {
			f.add(p.VHost, "topic permission", p.User+" on "+p.Exchange, "names the old keys; allow the new ones too")
		}
	}
}

func (f *finder) sharedSubscriptions() {
	for q := range f.State.Queues() {
		if q.Role() == meta.RoleShared {
			f.add(q.VHost, "queue", q.Name, "members that ask for QoS 2 get it")
		}
	}
}

func (f *finder) mqttStores() {
	for v := range f.State.VHosts() {
		if f.State.AnyQueue(v.Name, meta.MQTTStore) != nil {
			f.add(v.Name, "vhost", v.Name, "keeps its retained messages, but takes no new ones beyond the limit")
		}
	}
}

func (f *finder) eventBindings() {
	for b := range f.State.Bindings() {
		if b.Source == "amq.rabbitmq.event" {
			f.add(b.VHost, "binding", b.Source+" -> "+b.Destination, "gets the new headers")
		}
	}
}
