package migrate

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// compareBack reports the queues and exchanges that RabbitMQ will treat differently once it has the plan's
// policies beside its own.
func (p *backPlan) compareBack(policiesHere func(vhost string) *policy.Set) {
	for _, vhost := range p.spec.VHosts {
		local, remote := policiesHere(vhost), p.foresee(vhost, p.rules)
		for q := range p.state.QueuesIn(vhost) {
			if q.Lasts(meta.ThroughExport) && !isOwn(q.Name) {
				o := object{name: name{vhost, q.Name}}
				kind, args := p.queueThere(q)
				p.differ(o, policy.InForceOf(stored(q.Arguments), local.For(q.Name, q.Type)), remote(o, kind, args))
			}
		}
		for x := range p.state.ExchangesIn(vhost) {
			if mirrored(x.Name) {
				o := object{name{vhost, x.Name}, true}
				p.differ(o, policy.InForceOf(stored(x.Arguments), local.For(x.Name, policy.Exchange)), remote(o, policy.Exchange, p.exchangeThere(x)))
			}
		}
		p.compareBacklogs(vhost)
	}
}

// compareBacklogs reports the queues whose messages at RabbitMQ the plan's policies may discard. A policy
// that is replaced can uncover another, until a later one arrives.
func (p *backPlan) compareBacklogs(vhost string) {
	var exposed []name
	for n, q := range p.there.queues {
		empty := q.counted && !q.hearsay && q.messages == 0
		if n.VHost == vhost && !isOwn(n.Name) && (!empty || p.state.Queue(vhost, n.Name) == nil) {
			exposed = append(exposed, n)
		}
	}
	slices.SortFunc(exposed, func(a, b name) int { return strings.Compare(a.Name, b.Name) })
	now := p.foresee(vhost, nil)
	for i, e := range p.rules {
		replaces := e.Policy != nil && e.Policy.VHost == vhost && e.Action == definitions.Update
		if !replaces && i < len(p.rules)-1 {
			continue
		}
		then := p.foresee(vhost, p.rules[:i+1])
		exposed = slices.DeleteFunc(exposed, func(n name) bool {
			o, q := object{name: n}, p.there.queues[n]
			after := then(o, q.kind, q.Arguments)
			keys := after.Harsher(now(o, q.kind, q.Arguments))
			var says []string
			for _, key := range keys {
				says = append(says, fmt.Sprintf("a policy of this cluster changes its %s at RabbitMQ to %s", key, show(after, key)))
			}
			p.report(o, says, keys)
			p.endangered[vhost] = p.endangered[vhost] || len(keys) > 0
			return len(keys) > 0
		})
	}
}

// foresee returns a function for the settings that RabbitMQ will apply in a vhost once it has rules.
func (p *backPlan) foresee(vhost string, rules []definitions.Entry) func(o object, kind string, args wire.Table) policy.InForce {
	choose := p.foreseePolicies(vhost, rules)
	return func(o object, kind string, args wire.Table) policy.InForce {
		_, inForce := p.there.rules.Resolve(args, policy.Given(kind, choose(o, kind)...))
		return inForce
	}
}

// foreseePolicies is foresee for the policy and the operator policy of an object. Either may be nil.
func (p *backPlan) foreseePolicies(vhost string, rules []definitions.Entry) func(o object, kind string) []*meta.Policy {
	book := &p.there.rules
	layers := [2]map[string]*meta.Policy{{}, {}}
	put := func(rule *meta.Policy) {
		if rule != nil && rule.VHost == vhost {
			layers[layerOf(rule)][rule.Name] = rule
		}
	}
	for _, existing := range book.policies {
		for _, rule := range existing {
			put(rule)
		}
	}
	for _, e := range rules {
		put(e.Policy)
	}
	all := slices.AppendSeq(slices.Collect(maps.Values(layers[ordinary])), maps.Values(layers[operator]))
	for i, rule := range all {
		all[i] = asChosen(rule)
	}
	set := policy.Compile(slices.Values(all), false)
	return func(o object, kind string) []*meta.Policy {
		now := book.live[o]
		return []*meta.Policy{layers[ordinary][book.Choose(set, false, o.Name, kind, now.Policy.value)],
			layers[operator][book.Choose(set, true, o.Name, kind, now.OperatorPolicy.value)]}
	}
}

// reviewMirroring names the classic queues that RabbitMQ 3 would mirror without the plan's policies,
// which have no keys ha-... and replace or outrank those that do.
func (p *backPlan) reviewMirroring() {
	if !p.target.Before(4, 0) {
		return
	}
	for _, vhost := range p.spec.VHosts {
		classic := make(map[string]bool)
		for q := range p.state.QueuesIn(vhost) {
			classic[q.Name] = q.Lasts(meta.ThroughExport) && p.typeThere(q) == meta.TypeClassic
		}
		for _, queue := range namesIn(p.there.queues, vhost) {
			q := p.there.queues[name{vhost, queue}]
			classic[queue] = q.kind == meta.TypeClassic && !q.private()
		}
		now, then := p.foreseePolicies(vhost, nil), p.foreseePolicies(vhost, p.rules)
		for _, queue := range slices.Sorted(maps.Keys(classic)) {
			o := object{name: name{vhost, queue}}
			if classic[queue] && mirrors(now(o, meta.TypeClassic)) && !mirrors(then(o, meta.TypeClassic)) {
				p.lack("queue "+o.String(), "mirroring", "ends because a policy from here has no ha-mode, so add that key at RabbitMQ afterwards")
			}
		}
	}
}

// mirroringKeys returns the definition of a policy that mirrors queues, and otherwise nil.
func mirroringKeys(p *meta.Policy) (keys map[string]json.RawMessage) {
	if p == nil || json.Unmarshal(p.Definition, &keys) != nil || keys["ha-mode"] == nil {
		return nil
	}
	return keys
}

func mirrors(policies []*meta.Policy) bool {
	return slices.ContainsFunc(policies, func(p *meta.Policy) bool { return mirroringKeys(p) != nil })
}

// asChosen returns a policy that a policy.Set gives to the same queues as RabbitMQ gives p. A Set does
// not know ha-mode, so queue-mode takes its place, which RabbitMQ also accepts only for classic queues.
func asChosen(p *meta.Policy) *meta.Policy {
	keys := mirroringKeys(p)
	if keys == nil {
		return p
	}
	keys["queue-mode"] = json.RawMessage(`"default"`)
	like := *p
	like.Definition, _ = json.Marshal(keys) // it has just been decoded
	return &like
}

// queueThere returns the type and the arguments that q will have at RabbitMQ.
func (p *backPlan) queueThere(q *meta.Queue) (kind string, args wire.Table) {
	n := name{q.VHost, q.Name}
	want, _ := p.target.Queue(*q)
	has := p.there.queues[n]
	if has == nil {
		return want.Type, stored(want.Arguments)
	}
	compared := func(name string) bool { return name != "x-queue-type" && policy.QueueArgument(name) != nil }
	if has.kind != want.Type || has.Durable != want.Durable || has.AutoDelete != q.AutoDelete || !agree(has.Arguments, stored(want.Arguments), compared) {
		p.conflict("queue " + n.String())
	}
	return has.kind, has.Arguments
}

// exchangeThere returns the arguments that x will have at RabbitMQ.
func (p *backPlan) exchangeThere(x *meta.Exchange) wire.Table {
	n, args := name{x.VHost, x.Name}, stored(x.Arguments)
	has := p.there.exchanges[n]
	if has == nil {
		return args
	}
	compared := func(name string) bool { return name == "alternate-exchange" }
	sameFlags := has.Durable == x.Durable && has.AutoDelete == x.AutoDelete && has.Internal == x.Internal
	if has.Type != x.Type || !sameFlags || !agree(has.Arguments, args, compared) {
		p.conflict("exchange " + n.String())
	}
	return has.Arguments
}

func (p *backPlan) conflict(object string) {
	p.lack(object, "what RabbitMQ has with other properties", "stays as it is there, and refuses the declaration that was made here")
}

// agree reports whether two declarations have the same values for the compared arguments.
func agree(a, b wire.Table, compared func(name string) bool) bool {
	show := func(t wire.Table) string {
		return definitions.SortedJSON(slices.DeleteFunc(slices.Clone(t), func(f wire.Field) bool { return !compared(f.Name) }))
	}
	return show(a) == show(b)
}

// differ adds the difference of an object, if it has one.
func (p *backPlan) differ(o object, local, remote policy.InForce) {
	p.report(o, contrast(local, remote), remote.Harsher(local))
}

// report adds a difference unless says is empty. keys may discard messages, which needs the operator's consent.
func (p *backPlan) report(o object, says, keys []string) {
	if len(says) == 0 {
		return
	}
	d := &adminv1.MigrationDifference{Vhost: text(o.VHost), Kind: o.noun(), Name: text(o.Name), Text: text(strings.Join(says, "; "))}
	p.Differences = append(p.Differences, d)
	if len(keys) > 0 {
		d.Loss = "RabbitMQ may discard messages because of " + strings.Join(keys, " and ")
		if p.spec.accepts {
			p.spec.accept([]*adminv1.MigrationDifference{d})
		}
		d.Held = !slices.Contains(p.spec.Accepted, differenceID(d))
	}
}
