package definitions

import (
	"context"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// reload declares the missing temporary objects of files that were loaded before. A problem is only
// a warning, because the cluster has run with these files.
func reload(ctx context.Context, b *cluster.Broker, files []File) *Report {
	report, s := new(Report), b.State()
	d, err := parseAll(ctx, files, true)
	if err == nil {
		if d = missingTemporary(b, s, d); len(d.items) == 0 {
			return report
		}
		d = Fit(s, d) // a vhost, or the other end of a binding, may have been deleted
		var plan Plan
		if plan, err = Diff(s, d); err == nil {
			report, err = Apply(ctx, b, plan, ApplyOptions{SkipRefused: true})
		}
		report.Warnings = append(report.Warnings, d.Skipped...)
	}
	if err != nil {
		report.Warnings = append(report.Warnings, &Problem{Text: "not all temporary objects were declared again: " + err.Error()})
	}
	return report
}

// missingTemporary returns the queues and exchanges of d that s lacks and that may have gone without
// a request to delete them, and the missing bindings of such objects.
func missingTemporary(b *cluster.Broker, s *meta.State, d *Definitions) *Definitions {
	missing := newDefinitions()
	exchanges, queues := map[string]bool{}, map[string]bool{}
	for _, i := range d.items[Exchanges] {
		x := i.(*exchange)
		gone := s.Exchange(x.VHost, x.Name) == nil
		// A transient exchange goes only if it has a meta.Owner, or its store's node is removed.
		if exchanges[x.id()] = x.AutoDelete || gone && !x.Durable; gone && exchanges[x.id()] {
			missing.add(x)
		}
	}
	for _, i := range d.items[Queues] {
		q := i.(*queue)
		queues[q.id()] = !q.Lasts(meta.ThroughRestart) || q.AutoDelete || b.Expires(&q.Queue)
		if queues[q.id()] && s.Queue(q.VHost, q.Name) == nil {
			missing.add(q)
		}
	}
	for _, i := range d.items[Bindings] {
		v, to := i.(*binding), queues
		if v.DestinationKind == meta.ToExchange {
			to = exchanges
		}
		if (exchanges[join(v.VHost, v.Source)] || to[join(v.VHost, v.Destination)]) && s.Binding(&v.Binding) == nil {
			missing.add(v)
		}
	}
	return missing
}
