package standby

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// shelfTime is how long undo keeps a copy that was deleted without proof that nobody needs it.
const shelfTime = 24 * time.Hour

// makeRoom deletes the definitions whose names the primary's need, but spares the kept copies. It
// leaves the exchanges without a copy of messages to the caller, who can replace them in one change.
func (f *follower) makeRoom(ctx context.Context, r *round, own *meta.State) (replaced []meta.Entity, _ error) {
	obsolete := slices.DeleteFunc(f.obsolete(own), func(e meta.Entity) bool {
		x, ok := e.(*meta.Exchange)
		if !ok || f.hasCopy(own, x) {
			return false
		}
		replaced = append(replaced, x)
		return true
	})
	var vhosts []*meta.VHost
	var covered []*meta.Queue
	for _, e := range obsolete {
		switch e := e.(type) {
		case *meta.VHost:
			vhosts = append(vhosts, e)
		case *meta.Queue:
			if _, isKept := f.kept[e.ID]; !isKept && f.covers(e) {
				covered = append(covered, e)
			}
		}
	}
	if err := f.removeTenants(ctx, r, own, vhosts); err != nil {
		return nil, err
	}
	// The messages of the last complete round may have moved to queues that lag.
	var waiting []kept
	for id := range f.withMessages(ctx, covered) {
		waiting = append(waiting, kept{Copy: id, Stage: released, Cause: deleted, Apart: true})
	}
	if err := f.keep(ctx, waiting...); err != nil {
		return nil, err
	}
	for _, k := range f.keptAt(own, released) {
		c := own.QueueByID(k.Copy)
		if !k.Apart || f.spared(c) || f.irreplaceable(c) {
			continue
		}
		obsolete = append(obsolete, c)
		copiedAnew := k.Cause.isLoss() && f.defs.AnyQueue(c.VHost, c.Name) != nil
		mayHaveMoved := !k.Cause.isLoss() && f.pair.Report.Count > 0 // to a queue that still waits for its name
		if copiedAnew || mayHaveMoved {
			f.pair.forgetInstant()
		}
	}
	obsolete = slices.DeleteFunc(obsolete, func(e meta.Entity) bool { return f.spared(e) || f.irreplaceable(e) })
	if len(obsolete) > 0 {
		if err := f.s.store(ctx, f.pair); err != nil {
			return nil, err
		}
	}
	return replaced, f.removeAll(ctx, r, obsolete)
}

// covers reports whether the last complete round included a copy.
func (f *follower) covers(c *meta.Queue) bool { return c.Lasts(f.path) && c.ID <= f.pair.CutOwn }

// removeTenants deletes the vhosts that the primary has created again. The next tenant must find nothing,
// so they wait for no round, although their messages may have moved to queues that lag.
func (f *follower) removeTenants(ctx context.Context, r *round, own *meta.State, vhosts []*meta.VHost) error {
	if len(vhosts) == 0 {
		return nil
	}
	var list []meta.Entity
	names := map[string]bool{}
	for _, v := range vhosts {
		list, names[v.Name] = append(list, v), true
	}
	covered := slices.DeleteFunc(slices.Collect(own.AllQueues()), func(c *meta.Queue) bool { return !names[c.VHost] || !f.covers(c) })
	if len(f.withMessages(ctx, covered)) > 0 {
		f.pair.forgetInstant()
		if err := f.s.store(ctx, f.pair); err != nil {
			return err
		}
	}
	return f.removeAll(ctx, r, list)
}

// withMessages returns the IDs of the copies that may have messages that a consumer can take away.
func (f *follower) withMessages(ctx context.Context, list []*meta.Queue) map[uint64]bool {
	parcels, filled := map[uint64]*parcel{}, map[uint64]bool{}
	for _, q := range list {
		if !f.s.broker.State().Deleted(q.ID) {
			parcels[q.ID] = new(parcel)
		}
	}
	for id, r := range f.s.deliver(ctx, opHold, f.pair.Revision, parcels) {
		if r.Failure != "" || len(r.Holding.Queue.Present) > 0 {
			filled[id] = true
		}
	}
	return filled
}

// prune deletes the queues and vhosts that the primary has deleted. Their messages may have moved to
// queues that lag, so it spares those of the last complete round until there is another.
func (f *follower) prune(ctx context.Context, r *round, complete bool) error {
	var due []meta.Entity
	f.surplus = slices.DeleteFunc(f.surplus, func(e meta.Entity) bool {
		if q, ok := e.(*meta.Queue); !complete && (!ok || q.ID <= f.pair.CutOwn) {
			return false
		}
		due = append(due, e)
		return true
	})
	return f.removeAll(ctx, r, due)
}

// removeAll deletes definitions of this cluster, unless others have taken them along.
func (f *follower) removeAll(ctx context.Context, r *round, list []meta.Entity) error {
	var undoable []*meta.Queue
	for _, e := range list {
		if q, ok := e.(*meta.Queue); ok && f.undoAge(r, q) > 0 {
			undoable = append(undoable, q)
		}
	}
	f.removeReturned(ctx, undoable)
	shelved := f.withMessages(ctx, undoable)
	return inStages(list, func(entity meta.Entity) error {
		_, c, _ := commandsOf(entity)
		switch e := entity.(type) {
		case *meta.VHost:
			if e.Protected && f.s.broker.State().HasVHost(e.Identity()) {
				if err := f.propose(ctx, meta.PutVHost{VHost: meta.VHost{Name: e.Name}}); err != nil {
					return err
				}
			}
		case *meta.Queue:
			if shelved[e.ID] {
				c = meta.DeleteQueue{VHost: e.VHost, Name: e.Name, ID: e.ID, Shelve: f.undoAge(r, e).Milliseconds()}
			}
		}
		return unlessMissing(f.propose(ctx, c))
	})
}

// inStages calls fn for the entities in order, but for neighbours of one type together.
func inStages(list []meta.Entity, fn func(meta.Entity) error) error {
	for n := 0; len(list) > 0; list, n = list[n:], 0 {
		for n < len(list) && reflect.TypeOf(list[n]) == reflect.TypeOf(list[0]) {
			n++
		}
		if err := each(list[:n], proposers, fn); err != nil {
			return err
		}
	}
	return nil
}

// removeReturned takes the messages that were handed back out of copies that go to undo, because a
// restore would repeat them. A copy that cannot be written goes there whole.
func (f *follower) removeReturned(ctx context.Context, list []*meta.Queue) {
	asked, removals := map[uint64]*parcel{}, map[uint64]*parcel{}
	for _, c := range list {
		if len(f.kept[c.ID].Returned) > 0 {
			asked[c.ID] = new(parcel)
		}
	}
	for id, r := range f.s.deliver(ctx, opHold, f.pair.Revision, asked) {
		returned := r.Holding.Queue
		returned.Omit(outside(f.kept[id].Lost))
		returned.Omit(outside(f.kept[id].Returned))
		if r.Failure == "" {
			removals[id] = &parcel{Ticket: r.Ticket, Content: content{Queue: &queue.Update{Gone: returned.Present}}}
		}
	}
	f.s.deliver(ctx, opApply, f.pair.Revision, removals)
}

// undoAge returns how long undo keeps the messages of a copy that is deleted in r.
func (f *follower) undoAge(r *round, c *meta.Queue) time.Duration {
	k, isKept := f.kept[c.ID]
	switch {
	case !c.Durable || !cluster.MayKeep(c) || (isKept && k.Cause == erased):
		return 0
	case !f.history.Proven:
		return shelfTime
	case isKept && k.Discarded:
		return 0
	case isKept && k.Cause.isLoss(): // the primary may yet find damage in what was not handed back
		return shelfTime
	case !f.s.broker.Adopted(upgrade.StandbyUndo):
		return shelfTime
	}
	age := cluster.UndoAge(f.s.broker.SettingsOf(c))
	if next := f.defs.AnyQueue(c.VHost, c.Name); isKept && next != nil && r.lagging[next.ID] != "" {
		return max(age, shelfTime) // they may have moved to the queue that now has the name
	}
	return age
}
