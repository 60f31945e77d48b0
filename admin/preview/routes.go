package preview

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/routing"
)

// route is where a queue sends its dead letters. The zero value discards them.
type route struct {
	set, keyed    bool // without a key, each message keeps its own
	exchange, key string
}

func routeOf(s *policy.Settings) route {
	if s.DeadLetterExchange == nil {
		return route{}
	}
	r := route{set: true, exchange: *s.DeadLetterExchange}
	if key := s.DeadLetterRoutingKey; key != nil {
		r.keyed, r.key = true, (*key)[:min(len(*key), block.MaxNameLen)]
	}
	return r
}

// reach is where the dead letters of a route go.
type reach struct {
	routing.Reach
	targets []string // all queues that may get them, sorted
	vague   bool     // it was not worked out, see maxWork
}

// differs reports whether dead letters may go to other queues under r than under s.
func (r *reach) differs(s *reach) bool { return r.vague || s.vague || !maps.Equal(r.Queues, s.Queues) }

// router finds the reach of routes in one period.
type router func(route) *reach

// nowhere is the reach of the zero route.
var nowhere = new(reach)

// routes has a router for the vhost before a change, and one for the vhost after it.
type routes struct {
	before, after router
	result        func() *routing.VHost // after the change
}

// newRoutes compiles the bindings only when they are first needed.
func (c *comparison) newRoutes() routes {
	before := sync.OnceValue(func() *routing.Builder { return c.build(Topology{}, Topology{}) })
	after := before
	if creates := c.andAltered(c.Creates); !creates.empty() || !c.Deletes.empty() {
		after = sync.OnceValue(func() *routing.Builder { return c.build(creates, c.Deletes) })
	}
	return routes{
		before: c.newRouter(before, c.before),
		after:  c.newRouter(after, c.after),
		result: sync.OnceValue(func() *routing.VHost { return after().Commit().VHost(c.VHost) }),
	}
}

func (c *comparison) newRouter(topology func() *routing.Builder, policies *policy.Set) router {
	known, everyQueue := map[route]*reach{{}: nowhere}, sync.OnceValue(c.queueNames)
	anywhere := sync.OnceValue(func() *reach { return &reach{routing.Reach{AnyQueue: true}, everyQueue(), true} })
	work := 0
	return func(r route) *reach {
		if known[r] != nil {
			return known[r]
		}
		if work > maxWork {
			return anywhere()
		}
		f := routing.Forecast{VHost: c.VHost, Builder: topology(),
			Alternate: func(x *routing.Exchange) *string { return resolveExchange(x.Def, policies).set.AlternateExchange }}
		var key *string
		if r.keyed {
			key = &r.key
		}
		found := &reach{Reach: f.Route(r.exchange, key)}
		found.targets = slices.Sorted(maps.Keys(found.Queues))
		if found.AnyQueue {
			found.targets = everyQueue()
		}
		known[r] = found
		work += len(found.Queues)
		return found
	}
}

// build compiles the vhost with some additions and deletions. It ignores the builder's errors, since
// what that refuses routes nothing in the broker either.
func (c *comparison) build(creates, deletes Topology) *routing.Builder {
	b, live := routing.NewBuilder(), c.broker.Routes(c.VHost)
	b.PutVHost(&meta.VHost{Name: c.VHost})
	for _, x := range append(slices.Collect(c.state.ExchangesIn(c.VHost)), creates.Exchanges...) {
		_ = b.PutExchange(x)
		b.SetTap(c.VHost, x.Name, live.Tap(x.Name))
	}
	for _, q := range append(slices.Collect(c.state.QueuesIn(c.VHost)), creates.Queues...) {
		_ = b.PutQueue(q, nil)
	}
	for _, bind := range append(slices.Collect(c.state.BindingsIn(c.VHost)), creates.Bindings...) {
		_ = b.PutBinding(*bind)
	}
	whole := b.Commit().VHost(c.VHost)
	for _, bind := range deletes.Bindings {
		b.DeleteBinding(*bind)
	}
	for _, q := range deletes.Queues {
		b.DeleteQueue(c.VHost, q.Name)
	}
	for _, x := range deletes.Exchanges {
		b.DeleteExchange(c.VHost, x.Name)
	}
	// An auto-delete exchange goes with its last binding, and then diverts nothing any more.
	for again := !deletes.empty(); again; {
		again = false
		for x := range b.Commit().VHost(c.VHost).EachExchange {
			if x.Def.AutoDelete && x.Bindings() == 0 && whole.Exchange(x.Def.Name).Bindings() > 0 {
				b.DeleteExchange(c.VHost, x.Def.Name)
				again = true
			}
		}
	}
	return b
}

// LetterSource is a queue whose dead letters may reach another queue, the target.
type LetterSource struct {
	Queue   *meta.Queue
	Expires bool // Queue has a message TTL
	Onward  bool // the target has another route for its own dead letters
}

// LetterSources maps each queue of a vhost to which bindings or keys lead dead letters to one queue
// that sends them. It prefers one without a message TTL, which is least likely to be a retry queue.
func (c Cluster) LetterSources(vhost string) map[string]LetterSource {
	v := c.compare(context.Background(), &Change{VHost: vhost}) // nothing below waits
	routes, senders := map[string]route{}, map[route]LetterSource{}
	var order []route
	for q := range c.state.QueuesIn(vhost) {
		set := &resolveQueue(q, v.before, v.rules).set
		r := routeOf(set)
		routes[q.Name] = r
		known, seen := senders[r]
		if !seen {
			order = append(order, r)
		}
		if expires := set.MessageTTL != queue.None; !seen || (known.Expires && !expires) {
			senders[r] = LetterSource{Queue: q, Expires: expires}
		}
	}
	sources := map[string]LetterSource{}
	for _, r := range order {
		for target := range v.routes.before(r).Queues {
			if known, seen := sources[target]; !seen || known.Expires {
				source := senders[r]
				source.Onward = routes[target].set && routes[target] != r
				sources[target] = source
			}
		}
	}
	return sources
}
