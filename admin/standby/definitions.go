package standby

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// proposers bounds the changes of the metadata in flight.
	proposers = 128
	// convertPause follows a failed conversion.
	convertPause = 5 * time.Second
)

// defined reports whether this cluster is known to have the primary's definitions, and no others.
func (f *follower) defined() bool {
	return f.matches() && len(f.surplus)+len(f.kept) == 0 && !f.erasing
}

func (f *follower) matches() bool {
	return f.s.broker.State().SameDefinitions(f.matched[0]) && f.defs.SameDefinitions(f.matched[1])
}

// define gives this cluster the primary's definitions. It leaves the deletion of messages to prune,
// unless their name is needed.
func (f *follower) define(ctx context.Context, r *round) error {
	p, own := f.pair, f.s.broker.State()
	defer f.convert(ctx)
	p.Seen, p.Mark = r.Hash, r.History.Mark.Index
	if f.matches() {
		p.Known = f.defs.LastID()
		return nil
	}
	f.matched = [2]*meta.State{own, f.defs} // each change below calls for another look
	replaced, err := f.makeRoom(ctx, r, own)
	if err != nil {
		return err
	}
	if err := f.copyBehaviour(ctx); err != nil {
		return err
	}
	for again := true; again; replaced = nil {
		if again, err = f.change(ctx, own, replaced); err != nil {
			return err
		}
	}
	return f.noteOrigins(ctx)
}

// change takes the primary's definitions as one change, because a promotion may come at any time. Where
// it needs steps, each leaves the routes complete. No obsolete definition may be left but the kept
// copies and replaced. before is the state that still had them. again means that a new store has yet to
// get its settings, which needs its ID.
func (f *follower) change(ctx context.Context, before *meta.State, replaced []meta.Entity) (again bool, _ error) {
	own := f.s.broker.State()
	d := f.s.broker.NewDraft(own, nil)
	if err := dropAll(d, replaced); err != nil {
		return false, err
	}
	list := slices.DeleteFunc(f.defs.Lacking(d.State(), f.path, sameWithOwner), f.barred)
	if err := f.noteKnown(ctx, list, before); err != nil {
		return false, err
	}
	for _, e := range list {
		if q, ok := d.State().Namesake(e).(*meta.Queue); ok && own.QueueByID(q.ID) == nil {
			again = again || !sameWithOwner(e, q)
		} else if err := f.put(ctx, d, e); err != nil {
			return false, err
		}
	}
	// Bindings are added before others go, or an auto-delete exchange would go with them.
	if err := dropAll(d, f.sortOutSurplus(d.State())); err != nil {
		return false, err
	}
	return again, d.CommitCopies(ctx, func(c meta.Command) error { return f.propose(ctx, c) })
}

// dropAll deletes definitions without copies of messages, unless others have taken them along.
func dropAll(d *cluster.Draft, list []meta.Entity) error {
	for _, e := range list {
		_, remove, _ := commandsOf(e)
		if err := unlessMissing(d.Copy(remove)); err != nil {
			return err
		}
	}
	return nil
}

// sortOutSurplus finds what the primary has deleted. It notes the queues and vhosts for prune, and
// returns the rest.
func (f *follower) sortOutSurplus(own *meta.State) (rest []meta.Entity) {
	f.surplus = nil
	routes := routesOf(own, f.lostQueues(own))
	for _, e := range slices.Backward(own.Lacking(f.defs, f.path, func(_, its meta.Entity) bool { return its != nil })) {
		if routes[e] || f.spared(e) {
			continue
		}
		switch e := e.(type) {
		case *meta.Queue, *meta.VHost:
			f.surplus = append(f.surplus, e)
		case *meta.Exchange:
			if !e.BuiltIn() && !f.hasCopy(own, e) { // any other goes with its store
				rest = append(rest, e)
			}
		default:
			rest = append(rest, e)
		}
	}
	return rest
}

// hasCopy reports whether an exchange has a store whose messages are copied.
func (f *follower) hasCopy(own *meta.State, x *meta.Exchange) bool {
	stores := own.Stores(x)
	return len(stores) > 0 && stores[0].Lasts(f.path)
}

// lostQueues returns the kept copies under whose names the primary has nothing.
func (f *follower) lostQueues(own *meta.State) (list []*meta.Queue) {
	for _, k := range f.keptAt(own, suspected, owed) {
		if c := own.QueueByID(k.Copy); f.defs.AnyQueue(c.VHost, c.Name) == nil {
			list = append(list, c)
		}
	}
	return list
}

// obsolete returns what the primary has deleted and declared again, and what only a former primary has.
func (f *follower) obsolete(own *meta.State) []meta.Entity {
	known, sameTenant := f.pair.Known, f.tenantTest(own, &f.history)
	list := own.Lacking(f.defs, meta.ThroughStandby, func(own, its meta.Entity) bool {
		switch its := its.(type) {
		case *meta.VHost:
			return sameTenant(own.(*meta.VHost), its)
		case *meta.Queue:
			return its.ID <= known
		case *meta.Exchange:
			return same(own, its) || f.altered(own.(*meta.Exchange), its)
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

// noteKnown stores up to which ID the primary's queues have copies, before those of list are declared.
func (f *follower) noteKnown(ctx context.Context, list []meta.Entity, before *meta.State) error {
	p := f.pair
	for _, e := range list {
		if q, ok := e.(*meta.Queue); ok && q.ID <= p.CutKnown && before.AnyQueue(q.VHost, q.Name) == nil {
			f.s.log.Warn("a queue is copied again, because its copy is gone", "vhost", q.VHost, "queue", q.Name)
			p.forgetInstant()
		}
	}
	p.Known = f.defs.LastID()
	if len(list) == 0 {
		return nil
	}
	return f.s.store(ctx, p)
}

// copyBehaviour gives this cluster the behaviour of the primary's release.
func (f *follower) copyBehaviour(ctx context.Context) error {
	own := f.s.broker.State()
	if f.path == meta.ThroughOldStandby && f.defs.Behaviour() < meta.Release05 && !own.Ran05() {
		// The pair runs that release, which does not say so in its definitions.
		if err := f.propose(ctx, meta.SetRan05()); err != nil {
			return err
		}
	}
	if own.Behaviour() == f.defs.Behaviour() {
		return nil
	}
	return f.propose(ctx, meta.SetBehaviour{Release: f.defs.Behaviour(), Cause: "the primary"})
}

func (f *follower) propose(ctx context.Context, c meta.Command) error {
	_, err := f.s.broker.Cluster().Propose(ctx, meta.WhilePaired{Revision: f.pair.Revision, Command: c})
	if f.s.broker.State().Pairing().Revision != f.pair.Revision {
		return errChanged
	}
	return err
}

// proposeAll commits independent changes. One may find that its object is gone.
func (f *follower) proposeAll(ctx context.Context, list []meta.Command) error {
	return each(list, proposers, func(c meta.Command) error { return unlessMissing(f.propose(ctx, c)) })
}

func unlessMissing(err error) error {
	if errors.As(err, new(*meta.NameError)) {
		return nil
	}
	return err
}

// put creates or changes the copy of a definition, and gives it the same owner.
func (f *follower) put(ctx context.Context, d *cluster.Draft, e meta.Entity) error {
	if !same(e, d.State().Namesake(e)) {
		if err := f.putContent(ctx, d, e); err != nil {
			return err
		}
	}
	if own := d.State().Namesake(e); own != nil && meta.ManagedBy(own) != meta.ManagedBy(e) {
		return d.Copy(meta.SetManagedBy{Object: e, Name: meta.ManagedBy(e)})
	}
	return nil
}

func (f *follower) putContent(ctx context.Context, d *cluster.Draft, e meta.Entity) error {
	if q, ok := e.(*meta.Queue); ok {
		if own := d.State().AnyQueue(q.VHost, q.Name); own != nil {
			if err := d.Copy(meta.SetQueueArguments{ID: own.ID, Arguments: q.Arguments, Former: q.Former}); err != nil {
				return err
			}
			return d.Copy(meta.PauseQueue{ID: own.ID, Paused: q.Paused})
		}
	}
	if x, ok := e.(*meta.Exchange); ok {
		if own := d.State().Exchange(x.VHost, x.Name); own != nil && f.altered(own, x) {
			return d.Copy(meta.SetExchangeArguments{VHost: x.VHost, Name: x.Name, Arguments: x.Arguments, Former: x.Former,
				Replaces: meta.ArgumentsDigest(own.Arguments, own.Former)})
		}
	}
	return create(ctx, d, e, copiesOf(f.defs, e))
}

// altered reports whether the copy own gets the arguments of the primary's exchange in place.
//
// An exchange has no ID, so the primary may also have declared it anew. That comes to the same, but the
// command would end the possibility of a downgrade here. While there is one, it takes a sign that the
// primary has altered the exchange. Without such a sign, the copy has no messages to lose.
func (f *follower) altered(own, its *meta.Exchange) bool {
	twin := *own
	twin.Arguments, twin.Former = its.Arguments, its.Former
	if !same(&twin, its) || !cluster.DifferOnlyInAlterable(own.Arguments, its.Arguments) {
		return false
	}
	stores := f.defs.Stores(its)
	copied := len(stores) > 0 && stores[0].ID <= f.pair.Known
	return f.s.broker.State().MayStore(meta.FeatureAltering) || len(its.Former) > 0 || copied
}

// create adds a definition of another cluster to d. An exchange needs its stores there.
func create(ctx context.Context, d *cluster.Draft, entity meta.Entity, stores []*meta.Queue) error {
	switch e := entity.(type) {
	case *meta.Exchange:
		var store meta.Queue // if it has a transient one, that begins empty
		if len(stores) > 0 {
			store = *stores[0]
		}
		store.VHost = e.VHost
		return d.DeclareLike(ctx, &store, e)
	case *meta.Queue:
		return d.DeclareLike(ctx, e, nil)
	}
	c, _, _ := commandsOf(entity)
	return d.Copy(c)
}

// unconverted returns the primary's queues whose copies have another type.
func (f *follower) unconverted() (list []*meta.Queue) {
	own := f.s.broker.State()
	for q := range f.defs.AllQueues() {
		if c := own.AnyQueue(q.VHost, q.Name); c != nil && c.StorageType() != q.StorageType() && !f.barred(q) {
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
