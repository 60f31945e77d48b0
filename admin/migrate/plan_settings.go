package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// reviewSettings plans the overrides, and reports the differences that remain with them.
func (p *plan) reviewSettings(ctx context.Context, local outlook) error {
	known := seen{}
	if before := specIn(local.state); before.active() {
		known = decodeSeen(local.state.Migration().Seen)
		p.spec.Accepted = before.Accepted
	}
	changes := p.changes(local.state)
	for _, change := range changes {
		p.planOverrides(local, change, known)
		list, err := compareVHost(local, change, p.there, known.fromRabbit).differences(ctx)
		if err != nil {
			return err
		}
		p.Differences = append(p.Differences, list...)
	}
	if p.spec.accepts {
		p.spec.accept(p.Differences)
	}
	for _, d := range p.Differences {
		d.Held = p.spec.holds(d, p.there)
	}
	effects, err := local.Effects(ctx, changes...)
	for _, warning := range effects.GetWarnings() {
		p.note("%s", warning)
	}
	for _, e := range effects.GetItems() {
		if e.GetWarning() {
			p.note("exists here and changes: %s %s %s", e.GetKind(), name{e.GetVhost(), e.GetName()}, e.GetText())
		}
	}
	p.refuseLosses(effects)
	return err
}

// refuseLosses sets the refusal if the import would discard messages that this cluster has.
func (p *plan) refuseLosses(effects *adminv1.Effects) {
	var queues []string
	for _, e := range effects.GetItems() {
		if e.GetDiscarded() > 0 || e.GetUncounted() {
			queues = append(queues, fmt.Sprintf("%s %s (%s)", e.GetKind(), name{e.GetVhost(), e.GetName()}, e.GetText()))
		}
	}
	if len(queues) > 0 && !p.spec.accepts {
		p.Refusal = fmt.Sprintf("start changes nothing, because the import would discard messages that are here: %s; consume them, "+
			"narrow the policy at RabbitMQ, or add --accept-differences", strings.Join(shorten(queues, 5), ", "))
	}
}

// changes returns what the import and the conversions do to each chosen vhost.
func (p *plan) changes(s *meta.State) (list []*preview.Change) {
	byVHost := make(map[string]*preview.Change)
	for _, change := range p.steps.Changes(s, false) {
		byVHost[change.VHost] = change
	}
	for _, vhost := range p.spec.VHosts {
		if byVHost[vhost] == nil {
			byVHost[vhost] = &preview.Change{VHost: vhost}
		}
		byVHost[vhost].Types = make(map[string]string)
		list = append(list, byVHost[vhost])
	}
	for _, n := range p.convert {
		byVHost[n.VHost].Types[n.Name] = meta.TypeQuorum
	}
	return list
}

// planOverrides adds to change the overrides that replace those of earlier starts.
func (p *plan) planOverrides(local outlook, change *preview.Change, known seen) {
	vhost := change.VHost
	earlier := storedOverrides(local.state, vhost)
	change.Drop = earlier
	all := compareVHost(local, change, p.there, known.fromRabbit).overrides()
	p.noteOverrides(vhost, all)
	// What RabbitMQ no longer has, or what came from another one, keeps its settings.
	others := slices.DeleteFunc(objectsIn(local.state, vhost), func(o object) bool {
		return p.there.originals[vhost][o] != nil && known.fromRabbit(o)
	})
	for _, old := range earlier {
		for _, o := range matching(old, others) {
			all.add(o.Name, override{layerOf(old), old.ApplyTo, old.Priority, string(old.Definition)})
		}
	}
	put := all.policies(vhost)
	*change = *withOverrides(*change, put)
	p.overrides = append(p.overrides, put...)
	p.obsolete = append(p.obsolete, change.Drop...)
}

func (p *plan) noteOverrides(vhost string, all overrides) {
	begin := len(p.Notes)
	for o, names := range all {
		var quoted []string
		for _, n := range names {
			quoted = append(quoted, "'"+n+"'")
		}
		p.note("%s in vhost '%s' keep RabbitMQ's settings by an added %s %s: %s",
			o.applyTo, vhost, o.layer, o.definition, strings.Join(shorten(quoted, 5), ", "))
	}
	slices.Sort(p.Notes[begin:])
}
