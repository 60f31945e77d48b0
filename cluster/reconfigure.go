package cluster

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/routing"
)

// One change of the metadata may give a queue another dead-letter exchange, create that exchange and
// delete the former one. New settings with old routes would then lose dead letters, and so would old
// settings with new routes. So engines get their settings at the moment when the routes are published.

// reconfiguration holds the settings that wait for their routes. Broker.mu guards it.
type reconfiguration map[*engine]*policy.Settings

// configuration is a queue's settings with the routes of the same state.
type configuration struct {
	settings *policy.Settings
	routes   *routing.Snapshot
	next     *configuration // in outgoing, whose lock guards it
}

// outgoing lists the configurations that an engine has yet to leave, oldest first. There are several if
// changes come faster than the engine takes them, as they do on a node that catches up.
type outgoing struct {
	mu    sync.Mutex // for writers
	first atomic.Pointer[configuration]
}

func (o *outgoing) add(c *configuration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := o.first.Load()
	if last == nil {
		o.first.Store(c)
		return
	}
	for last.next != nil {
		last = last.next
	}
	last.next = c
}

// leave removes c, which is the first.
func (o *outgoing) leave(c *configuration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.first.Store(c.next)
	c.next = nil
}

// reconfigure resolves the settings of a vhost's affected queues. routes.publish applies them.
func (p *policies) reconfigure(s *meta.State, queues []*engine, vhost string, matters touched) {
	for _, e := range queues {
		if e.def.VHost != vhost || !matters(e.def.Name) {
			continue
		}
		set, names := p.currentSettings(s, *e.def)
		e.policies.Store(names)
		if set.Equal(*e.settings.Load()) {
			delete(p.pending, e)
			continue
		}
		if p.pending == nil {
			p.pending = reconfiguration{}
		}
		p.pending[e] = set
	}
}

// finish publishes the routes next, and applies the settings. An engine learns of them last, so a new limit
// finds its dead-letter route. Until then, what it drops by an old limit takes the old route. So do
// the dead letters that it still holds when it loses its dead-letter exchange.
func (r *reconfiguration) finish(b *Broker, next *routing.Snapshot) {
	former := make(map[*engine]*configuration, len(*r))
	for e := range *r {
		if e.stream == nil {
			former[e] = &configuration{settings: e.settings.Load(), routes: b.routing.Load()}
			e.outgoing.add(former[e])
		}
	}
	b.routing.Store(next)
	for e, set := range *r {
		e.settings.Store(set)
		if e.stream != nil {
			e.stream.Configure(streamSettings(set))
			continue
		}
		old := former[e]
		late := func(l *queue.DeadLetterBatch) { b.deadLetterLate(e, old, l) }
		e.queue.Reconfigure(engineSettings(e.def, set), late, func() { e.outgoing.leave(old) })
	}
	*r = nil
}

// configuration returns the engine's settings, and routes that go with them. It takes no lock.
//
// finish adds to outgoing, stores the routes and stores the settings, and then the engine leaves it. If
// outgoing is empty here, finish has either not begun, and both values are old, or it has ended. Then the
// settings are either new, and so are the routes loaded after them, or they differ on the second look.
func (e *engine) configuration(table *routing.Table) (*policy.Settings, *routing.Snapshot) {
	for {
		set := e.settings.Load()
		routes := table.Load()
		if old := e.outgoing.first.Load(); old != nil {
			return old.settings, old.routes
		}
		if e.settings.Load() == set {
			return set, routes
		}
	}
}
