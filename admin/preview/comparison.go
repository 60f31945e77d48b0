package preview

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// comparison is a virtual host before, during and after a change. One goroutine uses it for one call.
type comparison struct {
	Cluster
	Change
	ctx context.Context

	rules            policy.Rules // before the change
	before, after    *policy.Set
	offered          *policy.Set // only the policies that are put
	created, deleted map[string]*meta.Queue
	altered          alterations
	reroutes         bool // bindings or alternate exchanges may change
	routes           routes
	backlogs         map[string]*backlog // those that messages may leave or enter
	counts           func() map[uint64]*adminv1.Queue
}

func (c Cluster) compare(ctx context.Context, change *Change) *comparison {
	v := &comparison{Cluster: c, Change: *change, ctx: ctx, rules: c.broker.PolicyRules(c.state),
		created: map[string]*meta.Queue{}, deleted: map[string]*meta.Queue{}, backlogs: map[string]*backlog{}}
	if c.state.VHost(v.VHost) == nil {
		v.Put = append(c.broker.Admin().DefaultPolicies(v.VHost), v.Put...)
		v.Creates.Exchanges = append(meta.Predeclared(v.VHost), v.Creates.Exchanges...)
	}
	v.before = policy.Of(c.state, v.VHost).Under(v.rules)
	v.after = v.Policies(c.state, v.rules)
	v.offered = policy.Compile(slices.Values(v.Put), false).Under(v.rules)
	for _, q := range v.Creates.Queues {
		if q.Type == "" {
			q = new(*q)
			q.Type = cmp.Or(c.broker.QueueTypeIn(v.VHost), meta.TypeClassic)
		}
		v.created[q.Name] = q
	}
	for _, q := range v.Deletes.Queues {
		v.deleted[q.Name] = q
	}
	v.altered = alterationsOf(v.Alters)
	v.reroutes = !v.Creates.empty() || !v.Deletes.empty()
	v.routes = v.newRoutes()
	v.counts = sync.OnceValue(func() map[uint64]*adminv1.Queue {
		if c.figures == nil {
			return nil
		}
		return c.figures(ctx, v.VHost)
	})
	return v
}

// run reports the effect on each exchange and queue, and returns how many messages are discarded.
// That is less than the sum of the effects if their bounds cover the same messages.
func (c *comparison) run(report func(*effect)) (discarded uint64) {
	c.exchanges(report)
	var sources []*source
	for _, name := range c.concerned() {
		if c.ctx.Err() != nil {
			return 0
		}
		b := c.backlogs[name]
		if b == nil {
			b = c.newBacklog(name)
		}
		e := c.queue(b)
		if s := c.sourceOf(b, e); s != nil {
			sources = append(sources, s)
		} else {
			report(e)
		}
	}
	f := flow{comparison: c, floods: map[*reach]bool{}}
	for _, s := range sources {
		f.drain(s)
	}
	for _, s := range sources {
		c.describe(s, f.atStake)
		discarded += s.effect.Discarded
		report(s.effect)
	}
	return min(discarded, f.atStake)
}

// concerned names the queues that have messages to lose, or may.
func (c *comparison) concerned() (names []string) {
	if c.policySteps() == 0 && !c.reroutes && len(c.Moved) == 0 {
		// Converting many queues one by one must not look at all others each time.
		names = slices.AppendSeq(slices.Collect(maps.Keys(c.Types)), maps.Keys(c.altered.queues))
		slices.Sort(names)
		names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return c.find(name) == nil })
		if !slices.ContainsFunc(names, func(name string) bool { return c.backlog(name).varies() }) {
			return names
		}
	}
	return slices.DeleteFunc(c.queueNames(), func(name string) bool {
		_, moved := c.Moved[name]
		return c.created[name] != nil && !moved
	})
}

// queueNames names the queues that exist at some time.
func (c *comparison) queueNames() []string {
	names := slices.Collect(maps.Keys(c.created))
	for q := range c.state.QueuesIn(c.VHost) {
		names = append(names, q.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// find returns a queue that exists at some time, or nil.
func (c *comparison) find(name string) *meta.Queue {
	return cmp.Or(c.state.Queue(c.VHost, name), c.created[name])
}
