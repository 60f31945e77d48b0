package standby

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// shelfTime is how long the deletion of a copy can be undone.
	shelfTime = 24 * time.Hour
	// proposers bounds the changes of the metadata in flight.
	proposers = 128
	// convertPause follows a failed conversion.
	convertPause = 5 * time.Second
)

// defined reports whether this cluster is known to have the primary's definitions, and no others.
func (f *follower) defined() bool { return f.matches() && len(f.surplus) == 0 }

func (f *follower) matches() bool {
	return f.s.broker.State().SameDefinitions(f.matched[0]) && f.defs.SameDefinitions(f.matched[1])
}

// define gives this cluster the primary's definitions. It leaves the deletion of messages to prune,
// unless their name is needed.
func (f *follower) define(ctx context.Context, r *round) error {
	p, own := f.pair, f.s.broker.State()
	defer f.convert(ctx)
	if p.Seen = r.Hash; f.matches() && len(r.diverged) == 0 {
		p.Known = f.defs.LastID()
		return nil
	}
	f.matched = [2]*meta.State{own, f.defs} // each change below calls for another look
	obsolete := f.obsolete(own)
	lost := slices.ContainsFunc(obsolete, func(e meta.Entity) bool { // its messages may have moved to a queue that lags
		q, _ := e.(*meta.Queue)
		_, vhost := e.(*meta.VHost)
		return vhost || (q != nil && q.Lasts(f.path) && q.ID <= p.CutOwn && !f.empty[q.ID])
	})
	for _, q := range r.diverged {
		if r.lagging[q.ID] = "its copy has other messages: keep them with standby promote --force, or run standby follow --discard"; !q.IsStream() {
			f.s.log.Warn("a queue is copied again, because one of the clusters has lost writes", "vhost", q.VHost, "queue", q.Name)
			if c := own.AnyQueue(q.VHost, q.Name); c != nil {
				obsolete, r.lagging[q.ID] = append(obsolete, c), "it is copied again"
			}
			lost = true
		}
	}
	if lost {
		p.forgetCut()
		if err := f.s.store(ctx, p); err != nil {
			return err
		}
	}
	if err := inStages(obsolete, func(e meta.Entity) error { return f.remove(ctx, e) }); err != nil {
		return err
	}
	if err := f.declare(ctx); err != nil {
		return err
	}
	// Bindings are added before others go, or an auto-delete exchange would go with them.
	var rest []meta.Entity
	f.surplus = nil
	for _, e := range slices.Backward(f.s.broker.State().Lacking(f.defs, f.path, func(_, its meta.Entity) bool { return its != nil })) {
		switch e := e.(type) {
		case *meta.Queue, *meta.VHost:
			f.surplus = append(f.surplus, e)
		case *meta.Exchange:
			stores := f.s.broker.State().Stores(e)
			if !e.BuiltIn() && (len(stores) == 0 || !stores[0].Lasts(f.path)) { // any other goes with its store
				rest = append(rest, e)
			}
		default:
			rest = append(rest, e)
		}
	}
	return inStages(rest, func(e meta.Entity) error { return f.remove(ctx, e) })
}

// obsolete returns what the primary has deleted and declared again, and what only a former primary has.
func (f *follower) obsolete(own *meta.State) []meta.Entity {
	known := f.pair.Known
	list := own.Lacking(f.defs, meta.ThroughStandby, func(own, its meta.Entity) bool {
		switch its := its.(type) {
		case *meta.VHost:
			return its.ID <= known || known == 0
		case *meta.Queue:
			return its.ID <= known
		case *meta.Exchange:
			return same(own, its)
		}
		return true
	})
	for q := range own.Queues() { // no store, because its exchange would go with it
		if !q.Lasts(meta.ThroughStandby) {
			list = append(list, q)
		}
	}
	for name := range cluster.UnfinishedRestores(own) {
		list = append(list, own.Parameter("", "", name))
	}
	return list
}

// declare adds and changes definitions. No obsolete one may be left.
func (f *follower) declare(ctx context.Context) error {
	p, own := f.pair, f.s.broker.State()
	list := f.defs.Lacking(own, f.path, same)
	for _, e := range list {
		if q, ok := e.(*meta.Queue); ok && q.ID <= p.CutKnown && own.AnyQueue(q.VHost, q.Name) == nil {
			f.s.log.Warn("a queue is copied again, because its copy is gone", "vhost", q.VHost, "queue", q.Name)
			p.forgetCut()
		}
	}
	if p.Known = f.defs.LastID(); len(list) > 0 {
		if err := f.s.store(ctx, p); err != nil {
			return err
		}
	}
	if f.path == meta.ThroughOldStandby && f.defs.Behaviour() < meta.Release05 && !own.Ran05() {
		// The pair runs that release, which does not say so in its definitions.
		if err := f.propose(ctx, meta.SetRan05()); err != nil {
			return err
		}
	}
	if own.Behaviour() != f.defs.Behaviour() {
		if err := f.propose(ctx, meta.SetBehaviour{Release: f.defs.Behaviour(), Cause: "the primary"}); err != nil {
			return err
		}
	}
	return inStages(list, func(e meta.Entity) error { return f.put(ctx, e) })
}

// prune deletes the queues and vhosts that the primary has deleted. Their messages may have moved to
// queues that lag, so it spares those of the last complete round until there is another.
func (f *follower) prune(ctx context.Context, complete bool) error {
	var due []meta.Entity
	f.surplus = slices.DeleteFunc(f.surplus, func(e meta.Entity) bool {
		if q, ok := e.(*meta.Queue); !complete && (!ok || q.ID <= f.pair.CutOwn) {
			return false
		}
		due = append(due, e)
		return true
	})
	err := inStages(due, func(e meta.Entity) error { return f.remove(ctx, e) })
	if own := f.s.broker.State(); len(f.empty) > own.NumQueues() {
		maps.DeleteFunc(f.empty, func(id uint64, _ bool) bool { return own.Deleted(id) })
	}
	return err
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

func (f *follower) propose(ctx context.Context, c meta.Command) error {
	_, err := f.s.broker.Cluster().Propose(ctx, meta.WhilePaired{Revision: f.pair.Revision, Command: c})
	if f.s.broker.State().Pairing().Revision != f.pair.Revision {
		return errChanged
	}
	return err
}

// put creates or changes the copy of a definition.
func (f *follower) put(ctx context.Context, entity meta.Entity) error {
	propose := func(c meta.Command) error { return f.propose(ctx, c) }
	switch e := entity.(type) {
	case *meta.Exchange:
		store := &meta.Queue{VHost: e.VHost} // if it has a transient one, that begins empty
		if stores := f.defs.Stores(e); len(stores) > 0 {
			store = stores[0]
		}
		return f.s.broker.DeclareLike(ctx, store, e, propose)
	case *meta.Queue:
		if own := f.s.broker.State().AnyQueue(e.VHost, e.Name); own != nil {
			if err := propose(meta.SetQueueArguments{ID: own.ID, Arguments: e.Arguments}); err != nil {
				return err
			}
			return propose(meta.PauseQueue{ID: own.ID, Paused: e.Paused})
		}
		return f.s.broker.DeclareLike(ctx, e, nil, propose)
	}
	c, _, _ := commandsOf(entity)
	return propose(c)
}

// remove deletes a definition of this cluster, unless another has taken it along.
func (f *follower) remove(ctx context.Context, entity meta.Entity) error {
	_, c, _ := commandsOf(entity)
	switch e := entity.(type) {
	case *meta.VHost:
		if e.Protected {
			if err := f.propose(ctx, meta.PutVHost{VHost: meta.VHost{Name: e.Name}}); err != nil {
				return err
			}
		}
	case *meta.Queue:
		if e.Durable && cluster.MayKeep(e) && !f.empty[e.ID] {
			c = meta.DeleteQueue{VHost: e.VHost, Name: e.Name, ID: e.ID, Shelve: shelfTime.Milliseconds()}
		}
	}
	if err := f.propose(ctx, c); !errors.As(err, new(*meta.NameError)) {
		return err
	}
	return nil
}

// unconverted returns the primary's queues whose copies have another type.
func (f *follower) unconverted() (list []*meta.Queue) {
	own := f.s.broker.State()
	for q := range f.defs.AllQueues() {
		if c := own.AnyQueue(q.VHost, q.Name); c != nil && c.StorageType() != q.StorageType() {
			list = append(list, q)
		}
	}
	return list
}

// convert converts copies in the background, one at a time.
func (f *follower) convert(ctx context.Context) {
	list := f.unconverted()
	f.converting.TryGo(func() error {
		for _, q := range list {
			if c := f.s.broker.State().AnyQueue(q.VHost, q.Name); c != nil && ctx.Err() == nil {
				if err := f.s.broker.Convert(ctx, c, q.StorageType()); err != nil {
					f.s.log.Info("a copy cannot get its queue's type yet", "vhost", q.VHost, "queue", q.Name, "error", err)
					tasks.Sleep(ctx, convertPause)
				}
			}
		}
		return nil
	})
}
