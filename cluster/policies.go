package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// policies holds the compiled policies of each vhost that has ever had one. Broker.mu guards it.
type policies struct {
	byVHost map[string]*policy.Live
	log     *slog.Logger
	last    atomic.Pointer[policy.Settings] // see shared
	freezer freezer
	silent  map[uint64]bool // see silentCopies
	pending reconfiguration

	requeueToBack bool         // see Options.RequeueToBack
	defaultUndo   string       // see Options.DefaultUndo; it never changes
	rules         policy.Rules // see Broker.followBehaviour
}

// in returns the policies of a vhost. It may return nil if there never were any.
func (p *policies) in(vhost string) *policy.Set {
	set := p.byVHost[vhost].Set()
	if set == nil && p.rules.SessionsByPrefix { // this rule also concerns a default
		return policy.Set{}.Under(p.rules)
	}
	return set
}

// compileAll compiles all policies in s.
func (p *policies) compileAll(s *meta.State) {
	p.freezer.restores = UnfinishedRestores(s)
	p.silent = silentCopies(s)
	p.byVHost = make(map[string]*policy.Live)
	steps := make(map[string][]policy.Step)
	for one := range s.Policies() {
		steps[one.VHost] = append(steps[one.VHost], policy.Step{After: one})
	}
	for vhost, list := range steps {
		p.change(s, vhost, list)
	}
}

// change applies steps to a vhost and returns the policies that were added or removed.
func (p *policies) change(s *meta.State, vhost string, steps []policy.Step) *policy.Set {
	live := p.byVHost[vhost]
	if live == nil {
		live = policy.NewLive(s.VHost(vhost).MergesPolicies())
		live.Rules = p.rules
		p.byVHost[vhost] = live
	}
	changed, problems := live.Change(steps)
	for _, err := range problems {
		p.log.Warn("part of a policy has no effect", "vhost", vhost, "error", err)
	}
	return changed
}

// Policies returns a vhost's compiled policies, or nil if it never had any. It blocks only while a
// new state is applied.
func (b *Broker) Policies(vhost string) *policy.Set {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.policies.in(vhost)
}

// touched reports whether a policy change may affect the named queue or exchange.
type touched func(name string) bool

func everything(string) bool { return true }

// follow compiles changed policies and returns, by vhost, the names that they may affect.
func (p *policies) follow(s *meta.State, changes []meta.Change) map[string]touched {
	var steps map[string][]policy.Step
	var affected map[string]touched
	note := func(vhost string, t touched) {
		if affected == nil {
			affected = make(map[string]touched)
		}
		affected[vhost] = t
	}
	for _, c := range changes {
		switch e := c.Entity().(type) {
		case *meta.Policy:
			if steps == nil {
				steps = make(map[string][]policy.Step)
			}
			var step policy.Step
			step.Before, _ = c.Before.(*meta.Policy)
			step.After, _ = c.After.(*meta.Policy)
			steps[e.VHost] = append(steps[e.VHost], step)
		case *meta.Parameter:
			if e.HoldsUndoDefaults() {
				for v := range s.VHosts() {
					if e.VHost == "" || e.VHost == v.Name {
						note(v.Name, everything)
					}
				}
			}
			for _, vhost := range p.freezer.follow(s, e) {
				note(vhost, everything)
			}
		case *meta.VHost:
			if c.Deleted() {
				delete(p.byVHost, e.Name)
				delete(affected, e.Name)
			} else if live := p.byVHost[e.Name]; live != nil && live.Merge(e.MergesPolicies()) {
				note(e.Name, everything)
			}
		}
	}
	for vhost, list := range steps {
		if s.VHost(vhost) == nil {
			continue
		}
		if changed := p.change(s, vhost, list); affected[vhost] == nil {
			note(vhost, changed.Matches)
		}
	}
	return affected
}

// settlePolicies chooses a policy mode for vhosts created by releases that always merged matching
// policies. A vhost keeps merging if that could make a difference, and otherwise applies only the
// first match. Until all nodes support the choice, all vhosts merge.
func (b *Broker) settlePolicies(ctx context.Context) {
	b.mu.RLock() // the state for which this is called may still be taking effect
	s := b.State()
	b.mu.RUnlock()
	if !s.Knows(meta.FeatureChoice) {
		return
	}
	for v := range s.VHosts() {
		if v.Policies != meta.PoliciesUnsettled {
			continue
		}
		choice := meta.PoliciesFirst
		if policy.Of(s, v.Name).MergingMatters() {
			choice = meta.PoliciesMerged
		}
		if _, err := b.cluster.ProposeAs(ctx, "", meta.SettlePolicies{VHost: v.Name, Policies: choice}); err != nil {
			b.log.Info("the policies of a virtual host are merged as before", "vhost", v.Name, "reason", err)
			return
		}
	}
}

// reviewPolicies runs settlePolicies in the background once all nodes support the choice.
func (b *Broker) reviewPolicies(s *meta.State) {
	for v := range s.VHosts() {
		if v.Policies == meta.PoliciesUnsettled && s.Knows(meta.FeatureChoice) {
			b.tasks.Spawn(func() { b.settlePolicies(b.tasks.Context()) })
			return
		}
	}
}

// currentSettings is settingsOf for a definition that may be older than s. See followSettings.
func (p *policies) currentSettings(s *meta.State, q meta.Queue) (*policy.Settings, *[2]string) {
	if now := s.QueueByID(q.ID); now != nil {
		q.Arguments, q.Paused = now.Arguments, now.Paused
	}
	set, names := p.settingsOf(&q)
	if set = p.withUndo(s, &q, set); p.freezer.covers(s, &q) {
		set = new(*set)
		set.Frozen = true
	}
	if role := standbyRoleIn(s); role != queue.Serving && !q.Hidden() {
		with := *set
		with.Role = role
		if p.silent[q.ID] {
			with.Role = queue.Copy
		}
		set = &with
	}
	return set, names
}

// settingsOf returns a queue's resolved settings and the names of its policy and operator policy.
func (p *policies) settingsOf(q *meta.Queue) (*policy.Settings, *[2]string) {
	if q.Type == meta.TypeStore { // queue policies do not apply to stores
		set, _ := policy.QueueSettings(nil, policy.Effective{})
		set.RequeueToBack = p.requeueToBack
		return &set, nil
	}
	args, err := wire.ParseTable(q.Arguments)
	if err != nil {
		p.log.Error("arguments of a queue cannot be read", "vhost", q.VHost, "queue", q.Name, "error", err)
	}
	effective := p.in(q.VHost).ForQueue(q.Name, q.Type)
	for _, s := range effective.Skipped {
		p.log.Debug("a policy key has no effect on a queue", "vhost", q.VHost, "queue", q.Name, "policy", s.Policy, "key", s.Key,
			"reason", s.Why)
	}
	set, origins := policy.QueueSettings(args, effective)
	set.RequeueToBack, set.Paused = p.requeueToBack, q.Paused
	p.rules.Adapt(&set, q)
	if effective.Policy == "" && effective.OperatorPolicy == "" {
		return p.shared(set), nil // the common case needs no memory for names
	}
	set.Origins = origins
	return p.shared(set), &[2]string{effective.Policy, effective.OperatorPolicy}
}

// shared returns an immutable pointer to set. It reuses the previous result if that is equal, since
// similar queues tend to be declared in a row.
func (p *policies) shared(set policy.Settings) *policy.Settings {
	if last := p.last.Load(); last != nil && last.Equal(set) {
		return last
	}
	p.last.Store(&set)
	return &set
}

// followSettings applies a meta.SetQueueArguments or PauseQueue to the queue's engine. Broker.mu is
// held.
func (b *Broker) followSettings(s *meta.State, c meta.Change) {
	was, _ := c.Before.(*meta.Queue)
	if q, _ := c.After.(*meta.Queue); was != nil && q != nil && (was.Paused != q.Paused || !bytes.Equal(was.Arguments, q.Arguments)) {
		if e := b.engines.get(q.ID); e != nil {
			b.policies.reconfigure(s, []*engine{e}, q.VHost, everything)
		}
	}
}
