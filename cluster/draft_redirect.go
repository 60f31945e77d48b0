package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A deleted queue confirms and drops what is still on its way to it. That is right if the message has no
// route afterwards either. But if the same draft sends such messages elsewhere, both topologies would
// have kept it. With CommitOptions.OnlyIdle, the change therefore only unbinds such a queue, which is
// deleted once the messages under way have arrived, and if there were none. A meta.PruneNote lets the
// leader of the metadata do that if the caller does not.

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

// LostFallbacks returns the exchanges that the draft deletes, although a queue or an exchange that stays
// sends its dead letters or its unroutable messages there. Each comes with the description of one sender.
func (d *Draft) LostFallbacks() map[*meta.Exchange]string {
	vhosts := map[string]bool{}
	for _, c := range d.commands {
		if deletion, ok := c.command.(meta.DeleteExchange); ok {
			vhosts[deletion.VHost] = true
		}
	}
	routes, s, lost := &routeHeights{d: d}, d.State(), map[*meta.Exchange]string{}
	look := func(sender resource) {
		next, ok := routes.fallback(s, sender)
		if !ok || next.kind != kindExchange || s.Exchange(next.vhost, next.name) != nil {
			return
		}
		if x := d.base.Exchange(next.vhost, next.name); x != nil {
			lost[x] = sender.String()
		}
	}
	for vhost := range vhosts {
		for q := range s.QueuesIn(vhost) {
			look(resource{kindQueue, q.Name, vhost})
		}
		for x := range s.ExchangesIn(vhost) {
			look(resource{kindExchange, x.Name, vhost})
		}
	}
	return lost
}

// commitRedirecting is Commit for a draft with Redirected queues.
func (d *Draft) commitRedirecting(ctx context.Context, o CommitOptions) (partial bool, err error) {
	first, note, err := d.unbinding()
	if err != nil {
		return false, err
	}
	if partial, err := first.Commit(ctx, o); err != nil {
		return partial, err
	}
	if !tasks.Sleep(ctx, arrivalTime) {
		return true, context.Cause(ctx)
	}
	return true, d.broker.finishPrune(ctx, note)
}

// unbinding returns a draft that only unbinds the Redirected queues, and stores a note of them.
func (d *Draft) unbinding() (first *Draft, note meta.PruneNote, err error) {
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
		note = append(note, q.ID)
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
	}
	add(note.Put())
	return first, note, err
}

// finishPrune deletes a note and its queues. Those that have been bound again stay, and so do those that
// are in use, for which it returns a *BusyError. If one does not answer, everything stays.
func (b *Broker) finishPrune(ctx context.Context, note meta.PruneNote) error {
	s := b.State()
	var unbound []*meta.Queue
	for _, id := range note {
		if q := s.QueueByID(id); q != nil && !isBound(s, q) {
			unbound = append(unbound, q)
		}
	}
	d, stays := b.NewDraft(s, nil), map[uint64]bool{}
	inUse := d.checkIdle(unbound)
	if busy, ok := errors.AsType[*BusyError](inUse); ok {
		if busy.InDoubt() {
			return busy
		}
		for _, q := range busy.Queues {
			stays[q.ID] = true
		}
	}
	for _, q := range unbound {
		if stays[q.ID] {
			continue
		}
		if err := d.DeleteQueue(ctx, q.VHost, q.Name); err != nil {
			return err
		}
	}
	_, _ = d.add(note.Delete()) // it is gone if another caller was faster
	_, err := d.Commit(ctx, CommitOptions{OnlyIdle: true})
	return cmp.Or(err, inUse)
}

func isBound(s *meta.State, q *meta.Queue) bool {
	for range s.BindingsTo(q.VHost, meta.ToQueue, q.Name) {
		return true
	}
	return false
}

// pruneSweepInterval leaves a note to the caller of its prune first.
const pruneSweepInterval = 3 * time.Second

// watchPrunes starts sweepPrunes if s has a note.
func (b *Broker) watchPrunes(s *meta.State) {
	if len(s.PruneNotes()) > 0 && b.sweepingPrunes.CompareAndSwap(false, true) {
		b.tasks.Spawn(b.sweepPrunes)
	}
}

// sweepPrunes runs until no note is left. It finishes those that have been there for an interval.
func (b *Broker) sweepPrunes() {
	ctx := b.tasks.Staying()
	for notes := b.applying.Load().PruneNotes(); len(notes) > 0; notes = b.applying.Load().PruneNotes() {
		if !tasks.Sleep(ctx, pruneSweepInterval) {
			return
		}
		if !b.serves() || !b.cluster.Meta().IsLeader() {
			continue
		}
		for _, note := range b.State().PruneNotes() {
			if !slices.ContainsFunc(notes, func(old meta.PruneNote) bool { return slices.Equal(old, note) }) {
				continue
			}
			if busy, ok := errors.AsType[*BusyError](b.finishPrune(ctx, note)); ok && !busy.InDoubt() {
				b.log.Warn("a prune has left queues that are in use", "queues", busy.Error())
			}
		}
	}
	b.sweepingPrunes.Store(false)
	b.watchPrunes(b.applying.Load()) // one may have come in between
}
