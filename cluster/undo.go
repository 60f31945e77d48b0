package cluster

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// Undo is a node's part of the policy keys undo and replay. Its bins keep the messages that leave
// queues, and its guards keep undo on while a change of settings discards messages. It is safe for
// concurrent use.
type Undo struct {
	*core
	quotas *quota.Ledger

	bins   *undo.Bins
	guards UndoGuards
}

// open creates the bins, which are streams in the store of rs.
func (u *Undo) open(rs *Records, hasRoom func(vhost string) bool) {
	u.bins = undo.New(rs.store, undo.Options{
		Options:         rs.storeOptions(),
		Allowances:      u.unusedQuotas,
		Disk:            u.measureDisk,
		CatchUp:         u.cluster.CatchUp,
		DiskAlarm:       func(node string) bool { return slices.Contains(u.cluster.Alarms()[node], "disk") },
		Leads:           func() bool { return rs.Leader() == u.opts.NodeID },
		HasRoom:         hasRoom,
		UnroutableBytes: func() int64 { return min(u.opts.Memory.Budget()/2, maxUnroutableBytes) },
		Budget:          u.opts.Budget,
		Clock:           u.cluster.Clock,
		OnRestored: func(n undo.Name, reason string, stored time.Time, messages uint64) {
			if reason != undo.Acknowledged {
				rs.losses.Restored(n.Place(), reason, stored, messages)
			}
		},
	})
}

// Guards returns the guards of all queues.
func (u *Undo) Guards() *UndoGuards { return &u.guards }

// Bins returns what the policy keys undo and replay have kept.
func (u *Undo) Bins() *undo.Bins { return u.bins }

// measureDisk implements undo.Options.Disk. A disk that cannot be measured has room.
func (u *Undo) measureDisk() undo.Disk {
	d := undo.Disk{Free: math.MaxInt64, Floor: u.opts.recordsFloor()}
	if free, err := u.opts.Machine.FreeBytes(u.opts.Meta.Dir); err == nil {
		d.Free = free
	}
	if u.opts.DiskLimit != nil {
		d.Alarm = u.opts.DiskLimit()
	}
	return d
}

// unusedQuotas implements undo.Options.Allowances.
func (u *Undo) unusedQuotas() map[string]int64 {
	unused := map[string]int64{}
	for _, s := range u.quotas.All() {
		if s.Kind == quota.Stored {
			unused[s.Name] = max(s.Limit-s.Used, 0)
		}
	}
	return unused
}

// BinBytes returns the size of the bins that this node leads.
func (u *Undo) BinBytes() (n int64) {
	for q := range u.cluster.State().RecordStreams() {
		if e := u.engines.get(q.ID); e != nil && e.stream != nil && undo.IsBin(q) {
			n += e.stream.Contents().ReadyBytes
		}
	}
	return n
}

// MayKeep reports whether undo and replay apply to q. They leave out what is meant to be temporary.
func MayKeep(q *meta.Queue) bool {
	return q.Role() == meta.RoleOrdinary && !q.IsStream() && !q.Exclusive && !q.AutoDelete && !reserved(q.Name)
}

// mayShelve reports whether undo applies to the deletion of q.
func mayShelve(s *meta.State, q *meta.Queue) bool {
	if s.Homeless(q) { // no node would empty its shelf
		return false
	}
	return MayKeep(q) || (q.IsStream() && !q.Hidden() && widerUndo(s))
}

// widerUndo reports whether undo covers streams and delaying exchanges.
func widerUndo(s *meta.State) bool {
	return upgrade.WiderUndo.In(s) && s.MayStore(meta.FeatureMoreShelves)
}

// ExchangeUndoAge returns how long undo would keep x and its delayed messages after a deletion, or 0.
// Only the defaults decide that.
func (a *Access) ExchangeUndoAge(x *meta.Exchange) time.Duration {
	if a.context().Value(foreverKey{}) != nil {
		return 0
	}
	return a.broker.exchangeUndoAge(x)
}

func (b *Broker) exchangeUndoAge(x *meta.Exchange) time.Duration {
	s := b.State()
	store := s.AnyQueue(x.VHost, x.StoreName())
	if x.Type != exchange.Delayed || x.AutoDelete || store == nil || !widerUndo(s) {
		return 0
	}
	set := b.SettingsOf(store)
	if set.Frozen || s.Homeless(store) { // no node would empty the shelf of a homeless one
		return 0
	}
	return UndoAge(b.policies.withUndoDefaults(s, store, set))
}

// UndoAgeOfDeletion returns how long undo would keep the messages of a queue after its deletion, or
// those of a store after that of its exchange, or 0.
func (b *Broker) UndoAgeOfDeletion(q *meta.Queue) time.Duration {
	name, ok := q.StoreOf()
	if !ok {
		return time.Duration(b.deletionOf(q).Shelve) * time.Millisecond
	}
	if x := b.State().Exchange(q.VHost, name); x != nil {
		return b.exchangeUndoAge(x)
	}
	return 0
}

// withUndo completes the settings of q by the defaults and by its guard.
func (p *policies) withUndo(s *meta.State, q *meta.Queue, set *policy.Settings) *policy.Settings {
	if !mayShelve(s, q) || !s.MayStore(meta.FeatureUndo) {
		return set
	}
	set = p.withUndoDefaults(s, q, set)
	if guard := s.UndoGuard(q); guard != nil && ageOf(guard.Age) > ageOf(set.UndoAge) {
		set = new(*set)
		set.UndoAge, set.Undo = guard.Age, true
	}
	return set
}

// withUndoDefaults completes the settings of q by the defaults of its vhost, the cluster and the node.
func (p *policies) withUndoDefaults(s *meta.State, q *meta.Queue, set *policy.Settings) *policy.Settings {
	defaults := undoDefaults(s, q.VHost)
	undoAge, replayAge := cmp.Or(set.UndoAge, defaults[policy.KeyUndo]), cmp.Or(set.ReplayAge, defaults[policy.KeyReplay])
	if q.IsStream() {
		replayAge = ""
	}
	if undoAge = cmp.Or(undoAge, p.defaultUndo); undoAge == "" && replayAge == "" {
		return set
	}
	with := *set
	with.UndoAge, with.ReplayAge, with.Undo, with.Replay = undoAge, replayAge, ageOf(undoAge) > 0, ageOf(replayAge) > 0
	return &with
}

// undoDefaults returns the defaults of a vhost, completed by those of the cluster.
func undoDefaults(s *meta.State, vhost string) (all map[string]string) {
	for _, from := range [...]*meta.Parameter{s.Parameter(vhost, meta.UndoDefaults, meta.UndoDefaults), s.Parameter("", "", meta.UndoDefaults)} {
		if from == nil {
			continue
		}
		// An invalid one is from an earlier release, and has no effect.
		if wider, _ := policy.ParseUndoDefaults(from.Value); wider != nil {
			maps.Copy(wider, all)
			all = wider
		}
	}
	return all
}

// DefaultUndoAge returns how long undo keeps the messages of a queue without policies in a vhost, or 0.
func (b *Broker) DefaultUndoAge(vhost string) time.Duration {
	return ageOf(cmp.Or(undoDefaults(b.State(), vhost)[policy.KeyUndo], b.policies.defaultUndo))
}

// UndoAge returns how long undo keeps messages under these settings, or 0.
func UndoAge(set *policy.Settings) time.Duration { return ageOf(set.UndoAge) }

func ageOf(text string) time.Duration {
	ms, _ := policy.ParseAge(text) // 0 for off
	return time.Duration(ms) * time.Millisecond
}

// addUndoSettings adds the values of undo and replay that a queue has from no policy.
func addUndoSettings(list []Setting, set *policy.Settings) []Setting {
	for key, age := range map[string]string{policy.KeyUndo: set.UndoAge, policy.KeyReplay: set.ReplayAge} {
		i := slices.IndexFunc(list, func(s Setting) bool { return s.Key == key && s.Origin.Policy != "" })
		if age == "" || (i >= 0 && list[i].Value == age) {
			continue
		}
		if i >= 0 {
			list[i].Ignored = "the former value still protects what a change discards"
		}
		list = append(list, Setting{Key: key, Value: age})
	}
	return list
}

type foreverKey struct{}

// Forever returns a context in which Access.DeleteQueue and DeleteExchange keep nothing.
func Forever(ctx context.Context) context.Context { return context.WithValue(ctx, foreverKey{}, true) }

// deletionOf returns the command that deletes q, and leaves a shelf if undo applies.
func (b *Broker) deletionOf(q *meta.Queue) meta.DeleteQueue {
	c := meta.DeleteQueue{VHost: q.VHost, Name: q.Name, ID: q.ID}
	if mayShelve(b.State(), q) {
		c.Shelve = shelveFor(b.SettingsOf(q))
	}
	return c
}

// shelveFor returns meta.DeleteQueue.Shelve for a queue with these settings.
func shelveFor(set *policy.Settings) int64 {
	if !set.Undo || set.Frozen {
		return 0
	}
	return ageOf(set.UndoAge).Milliseconds()
}

// engineBin is the queue.Bin of an engine.
type engineBin struct {
	undo   *Undo
	engine *engine
}

func (e engineBin) name() undo.Name {
	n := undo.NameOf(e.undo.applying.Load(), e.engine.def)
	if !n.VHost.Owns(e.engine.def.ID) { // the queue is of an earlier vhost, and about to end
		n.VHost.ID = e.engine.def.ID
	}
	return n
}

// collectStream implements stream.Options.OnShelved.
func (e engineBin) collectStream(shelf stream.Caller) {
	if !e.undo.opts.Rejoining {
		e.undo.bins.CollectStream(e.name(), e.engine.def.ID, shelf)
	}
}

func (e engineBin) Collect(q *queue.Queue) {
	if !e.undo.opts.Rejoining {
		e.undo.bins.Collect(e.name(), e, q)
	}
}

func (e engineBin) Ages() (undo, replay time.Duration) {
	set := e.engine.settings.Load()
	return ageOf(set.UndoAge), ageOf(set.ReplayAge)
}
