package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A deleted queue confirms and drops what is still on its way to it. That is right if the message has no
// route afterwards either. But if the same draft sends such messages elsewhere, both topologies would
// have kept it. With CommitOptions.OnlyIdle, the change therefore only unbinds such a queue, which is
// deleted once the messages under way have arrived, and if there were none.

// arrivalTime is how long Commit waits for them, after all nodes have the new routes.
const arrivalTime = 500 * time.Millisecond

// Redirected returns the queues that the draft deletes while it gives their messages other routes. Call
// it when the draft is complete.
func (d *Draft) Redirected() []*meta.Queue {
	if d.redirected != nil {
		return *d.redirected
	}
	d.redirected = new([]*meta.Queue)
	var fed map[resource]bool
	for _, c := range d.commands {
		deletion, ok := c.command.(meta.DeleteQueue)
		if !ok {
			continue
		}
		if fed == nil {
			fed = d.fedByRerouted()
		}
		if fed[resource{kindQueue, deletion.Name, deletion.VHost}] {
			*d.redirected = append(*d.redirected, d.base.QueueByID(deletion.ID))
		}
	}
	return *d.redirected
}

// fedByRerouted returns what messages reach in the draft's base from a point where the draft gives them
// a further way: an exchange with a new binding or an alternate exchange, or another dead-letter exchange.
func (d *Draft) fedByRerouted() map[resource]bool {
	routes, fed := &routeHeights{d: d}, map[resource]bool{}
	var follow func(resource)
	follow = func(r resource) {
		if fed[r] {
			return
		}
		fed[r] = true
		if r.kind != kindExchange {
			return
		}
		for b := range d.base.BindingsFrom(r.vhost, r.name) {
			follow(destination(b))
		}
		if next, ok := routes.fallback(d.base, r); ok {
			follow(next)
		}
	}
	vhosts := map[string]bool{}
	for _, c := range d.commands {
		switch c := c.command.(type) {
		case meta.Bind:
			follow(resource{kindExchange, c.Binding.Source, c.Binding.VHost})
		case meta.DeleteQueue:
			vhosts[c.VHost] = true
		}
	}
	for vhost := range vhosts {
		for x := range d.State().ExchangesIn(vhost) {
			r := resource{kindExchange, x.Name, vhost}
			if _, ok := routes.fallback(d.State(), r); ok {
				follow(r)
			}
		}
		for q := range d.State().QueuesIn(vhost) {
			r := resource{kindQueue, q.Name, vhost}
			before, had := routes.fallback(d.base, r)
			if after, has := routes.fallback(d.State(), r); had && has && after != before {
				follow(before)
			}
		}
	}
	return fed
}

// commitRedirecting is Commit for a draft with Redirected queues.
func (d *Draft) commitRedirecting(ctx context.Context, o CommitOptions) (partial bool, err error) {
	first, later, err := d.withoutRedirected()
	if err != nil {
		return false, err
	}
	if partial, err := first.Commit(ctx, o); err != nil {
		return partial, err
	}
	if !tasks.Sleep(ctx, arrivalTime) {
		return true, context.Cause(ctx)
	}
	for _, part := range fitting(later) {
		if err := d.commitPart(ctx, part, nil, o); err != nil {
			return true, err
		}
	}
	return false, nil
}

// withoutRedirected returns a draft that only unbinds the Redirected queues, and their deletions.
func (d *Draft) withoutRedirected() (first *Draft, later []drafted, err error) {
	first = d.broker.NewDraft(d.base, nil)
	add := func(c meta.Command) {
		if err == nil {
			_, err = first.add(c)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(d.groups)) {
		add(d.groups[id]) // they get the same IDs
	}
	redirected := map[uint64]bool{}
	for _, q := range d.Redirected() {
		redirected[q.ID] = true
	}
	for _, c := range d.commands {
		deletion, _ := c.command.(meta.DeleteQueue)
		if !redirected[deletion.ID] {
			add(c.command)
			if c.seed {
				first.commands[len(first.commands)-1].seed = true
			}
			continue
		}
		for _, b := range slices.Collect(first.State().BindingsTo(deletion.VHost, meta.ToQueue, deletion.Name)) {
			add(meta.Unbind{Binding: *b})
		}
		later = append(later, c)
	}
	return first, later, err
}
