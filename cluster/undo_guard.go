package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/tasks"
)

// UndoGuards lets the settings from before a change protect what the change discards. If a change
// both ends or shortens the undo of a queue and may lose its messages, a meta.UndoGuard is stored
// first. It is metadata because the loss can come much later, and in another engine: after a TTL, a
// failover, or the return of the queue's node.
//
// A guard lasts as long as undo would have kept a message that left at the change. It ends earlier
// with its queue, or when a harmless change gives the queue another value of undo.
type UndoGuards struct {
	broker   *Broker
	sweeping sync.Once
}

// SettingsChange is a change of what decides the settings of a vhost's queues.
type SettingsChange struct {
	VHost     string
	Policies  []policy.Step     // Before needs only a name, and need not exist
	Merge     *bool             // whether all matching policies will apply; nil keeps that
	Types     map[string]string // for a conversion, which changes nothing else: the new type by queue
	Arguments map[string][]byte // the new arguments of altered queues, encoded
	Deleted   map[string]bool   // queues
	Defaults  bool              // the defaults of undo may change too
}

type guardedKey struct{}

// Around calls commit, which makes the changes, with the guards that they need. What commit does with
// its context counts as a part of these changes.
func (g *UndoGuards) Around(ctx context.Context, commit func(context.Context) error, changes ...SettingsChange) error {
	if ctx.Value(guardedKey{}) != nil {
		return commit(ctx)
	}
	var begin, end []meta.Command
	for _, c := range changes {
		needed, obsolete := g.plan(c)
		begin, end = append(begin, needed...), append(end, obsolete...)
	}
	if err := g.propose(ctx, begin); err != nil {
		return err
	}
	if err := commit(context.WithValue(ctx, guardedKey{}, true)); err != nil {
		return err // it may yet take effect, so the guards stay
	}
	if err := g.propose(ctx, end); err != nil {
		g.broker.log.Warn("some queues keep their former value of undo for a while", "error", err)
	}
	return nil
}

// plan returns the commands that go before and after c.
func (g *UndoGuards) plan(c SettingsChange) (begin, end []meta.Command) {
	s, before, after := g.resolvers(c)
	if before == nil {
		return nil, nil
	}
	for _, q := range c.queues(s) {
		if q == nil || !mayShelve(s, q) {
			continue
		}
		changed := *q
		if kind, ok := c.Types[q.Name]; ok {
			changed.Type = kind
		}
		if args, ok := c.Arguments[q.Name]; ok {
			changed.Arguments = args
		}
		was, _ := before.settingsOf(q)
		next, _ := after.settingsOf(&changed)
		if !c.Deleted[q.Name] && !next.MayLoseMore(was) {
			if guard := s.UndoGuard(q); guard != nil && next.UndoAge != "" && next.UndoAge != was.UndoAge {
				end = append(end, guard.Delete())
			}
			continue
		}
		if !c.Defaults {
			next = after.withUndoDefaults(s, q, next)
		}
		if age := before.withUndo(s, q, was).UndoAge; ageOf(age) > ageOf(next.UndoAge) {
			begin = append(begin, g.guardOf(q, age).Put())
		}
	}
	return begin, end
}

// queues returns the queues that c may affect. One that is missing is nil.
func (c SettingsChange) queues(s *meta.State) (list []*meta.Queue) {
	names := maps.Keys(c.Types)
	switch {
	case c.Types != nil:
	case c.Arguments != nil && len(c.Policies)+len(c.Deleted) == 0 && c.Merge == nil && !c.Defaults:
		names = maps.Keys(c.Arguments)
	default:
		return slices.Collect(s.QueuesIn(c.VHost))
	}
	for name := range names {
		list = append(list, s.Queue(c.VHost, name))
	}
	return list
}

// resolvers returns private copies of the policies before and after c. They are nil if c cannot
// change any value of undo.
func (g *UndoGuards) resolvers(c SettingsChange) (s *meta.State, before, after *policies) {
	offered := policy.NewLive(false)
	offered.Change(c.Policies)

	b := g.broker
	b.mu.RLock()
	s = b.State()
	live, rules, v := b.policies.byVHost[c.VHost], b.policies.rules, s.VHost(c.VHost)
	b.mu.RUnlock()
	if v == nil || !(c.Defaults || live.EverSetUndo() || offered.EverSetUndo()) {
		return s, nil, nil
	}
	if live == nil {
		live = policy.NewLive(v.MergesPolicies())
		live.Rules = rules
	}
	live = live.Clone()
	next := live.Clone()
	next.Change(c.Policies)
	if c.Merge != nil {
		next.Merge(*c.Merge)
	}
	resolver := func(l *policy.Live) *policies {
		return &policies{byVHost: map[string]*policy.Live{c.VHost: l}, log: b.log, rules: rules, defaultUndo: b.policies.defaultUndo}
	}
	return s, resolver(live), resolver(next)
}

func (g *UndoGuards) guardOf(q *meta.Queue, age string) meta.UndoGuard {
	now := g.broker.cluster.Clock().Now()
	return meta.UndoGuard{VHost: q.VHost, Queue: q.Name, Age: age, Until: now + ageOf(age).Milliseconds()}
}

// Protect turns undo on for a queue that is about to get kept messages, for as long as those are kept.
func (g *UndoGuards) Protect(ctx context.Context, q *meta.Queue, age time.Duration) error {
	if former := g.broker.State().UndoGuard(q); former != nil {
		age = max(age, ageOf(former.Age))
	}
	return g.propose(ctx, []meta.Command{g.guardOf(q, fmt.Sprintf("%ds", age/time.Second)).Put()})
}

// guardsInFlight is about how many guards share a sync.
const guardsInFlight = 512

func (g *UndoGuards) propose(ctx context.Context, commands []meta.Command) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(guardsInFlight)
	for _, c := range commands {
		all.Go(func() error {
			if _, err := g.broker.cluster.ProposeAs(ctx, "", c); !errors.Is(err, meta.ErrNoParameter) {
				return err
			}
			return nil
		})
	}
	return all.Wait()
}

// follow applies the change of p to its queue, if p is a guard. Broker.mu is held.
func (g *UndoGuards) follow(s *meta.State, p *meta.Parameter) {
	b, guard := g.broker, p.UndoGuard()
	if guard == nil {
		return
	}
	g.watch(s)
	if q := s.Queue(guard.VHost, guard.Queue); q != nil {
		if e := b.engines.get(q.ID); e != nil {
			b.policies.reconfigure(s, []*engine{e}, q.VHost, everything)
		}
	}
}

// watch starts sweep once there is a guard.
func (g *UndoGuards) watch(s *meta.State) {
	for range s.UndoGuards() {
		g.sweeping.Do(func() { g.broker.tasks.Spawn(g.sweep) })
		return
	}
}

const guardSweepInterval = 30 * time.Second

// sweep ends the guards that are over, until the node stops.
func (g *UndoGuards) sweep() {
	b := g.broker
	for tasks.Sleep(b.tasks.Staying(), guardSweepInterval) {
		ctx, cancel := context.WithTimeout(b.tasks.Staying(), guardSweepInterval)
		// Old metadata may lack the renewal of a guard.
		if b.serves() && len(g.over()) > 0 && b.cluster.CatchUp(ctx) == nil {
			_ = g.propose(ctx, g.over()) // the next round repeats it
		}
		cancel()
	}
}

// over returns the commands that end the guards whose time or queue is gone.
func (g *UndoGuards) over() (end []meta.Command) {
	s := g.broker.State()
	for guard := range s.UndoGuards() {
		began := guard.Until - ageOf(guard.Age).Milliseconds()
		if g.broker.cluster.Clock().Left(began, guard.Until) < 0 || s.Queue(guard.VHost, guard.Queue) == nil {
			end = append(end, guard.Delete())
		}
	}
	return end
}
