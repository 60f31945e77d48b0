package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// An abort returns what has come from RabbitMQ. What this cluster has of its own stays, and is named.

func linkID(component string, n name) objectID { return idOf(component, n.VHost, n.Name) }

// prepareAbort records in a start's spec what an abort will have to return.
func (p *plan) prepareAbort(before *spec) {
	sp := p.spec
	sp.Links = p.links
	if before.Cluster != sp.Cluster {
		return
	}
	sp.Links = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.links, before.Links))))
	settled := before.Phase == finished || (before.active() && (before.Settled || before.Back))
	sp.Settled = settled && slices.ContainsFunc(before.VHosts, sp.chosen)
}

// abortSettled takes the way back, because the applications have lived here.
func (s *Service) abortSettled(ctx context.Context, r *adminv1.EndMigrationRequest) (warnings []string, _ error) {
	p, err := s.Back(ctx, &adminv1.MigrateBackRequest{RestartDelays: r.GetRestartDelays(), IgnoreIdleClients: r.GetIgnoreIdleClients(),
		KeepLogin: r.GetKeepLogin()})
	return slices.Concat(p.GetLeftOut(), p.GetNotes(), describeAll(p.GetDifferences())), err
}

func describeAll(differences []*adminv1.MigrationDifference) (list []string) {
	for _, d := range differences {
		list = append(list, fmt.Sprintf("%s %s: %s", d.GetKind(), name{d.GetVhost(), d.GetName()}, d.GetText()))
	}
	return list
}

// accompanyAbort hands back the shovels that have come from RabbitMQ, and says what does not return.
// The abort goes on without it, because RabbitMQ may be down for now.
func (s *Service) accompanyAbort(ctx context.Context, sp *spec, known seen) (warnings []string) {
	api := sp.management()
	defer api.close()
	p, err := s.planBackAgain(ctx, sp, api)
	if err != nil {
		return []string{text(fmt.Sprintf("repeat the abort to hand back shovels, and to learn what stays here: %v", err))}
	}
	sp.Omitted = p.spec.Omitted
	var staying []string
	for _, e := range p.rules {
		staying = append(staying, e.Object)
	}
	for n, q := range p.here.queues {
		if known[queueID(n)] && p.there.queues[n] == nil {
			staying = append(staying, fmt.Sprintf("queue %s with %d messages", n, q.messages))
		}
	}
	for n := range p.here.exchanges {
		if known[exchangeID(n)] && mirrored(n.Name) {
			staying = append(staying, "exchange "+n.String())
		}
	}
	for id, b := range p.here.objects(sp.chosen) {
		if b != nil && known[id] {
			staying = append(staying, b.String())
		}
	}
	var returning []definitions.Entry
	for _, e := range p.shovels {
		if slices.Contains(sp.Links, linkID(e.Parameter.Component, name{e.Parameter.VHost, e.Parameter.Name})) {
			returning = append(returning, e)
			warnings = append(warnings, text(e.Object+movesBack))
		} else {
			staying = append(staying, e.Object)
		}
	}
	if len(staying) > 0 {
		warnings = append(warnings, "an abort does not carry these to RabbitMQ, but migrate back does: "+strings.Join(sentences(staying), ", "))
	}
	return slices.Concat(warnings, p.LeftOut, s.handOver(ctx, api, returning))
}

// parkings returns the queues in which the links of the chosen vhosts keep messages.
func parkings(state *meta.State, sp *spec) (list []name) {
	for q := range state.QueuesIn(meta.ParkingVHost) {
		if vhost := state.TenantOf(q); sp.chosen(vhost) {
			list = append(list, name{vhost, q.Name})
		}
	}
	return list
}
