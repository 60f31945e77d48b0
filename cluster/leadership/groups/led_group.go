package groups

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// ledGroup is the state of a group for one epoch in which this node leads it.
type ledGroup struct {
	groups    *Groups
	group     *group
	leaderLog *replica.LeaderLog

	// awaited are the nodes that have not re-attached their clients yet. Groups.mu guards it. all
	// is closed when it becomes empty.
	awaited map[string]bool
	all     chan struct{}

	releasing tasks.Mutex // see release
	noting    tasks.Mutex // see noteDeparture

	mu       sync.Mutex // guards the fields below; held while an engine starts
	engines  map[uint64]*engine
	arriving map[uint64]bool // see admit
	begun    bool            // all nodes have attached, or attachTime has passed
	current  bool            // this node's metadata has caught up during this epoch
	waiting  []func()        // to be called when current is set
	started  bool            // startAll has finished
	over     bool
}

const (
	// attachTime is how long the engines wait for reachable nodes to attach.
	attachTime = time.Second
	// announceEvery is how often the leader announces itself to nodes that have not attached.
	announceEvery = 200 * time.Millisecond
)

// lead runs a group's engines until the epoch of r ends or the node shuts down.
func (g *Groups) lead(p *group, r *replica.LeaderLog) {
	t := &ledGroup{groups: g, group: p, leaderLog: r, awaited: map[string]bool{g.node: true}, all: make(chan struct{}),
		engines: map[uint64]*engine{}, arriving: map[uint64]bool{}}
	for _, node := range append(g.returning(), g.opts.Cluster.Reached()...) {
		if !g.opts.Cluster.Silent(node) {
			t.awaited[node] = true
		}
	}
	g.mu.Lock()
	if g.closed || p.ledGroup != nil && p.ledGroup.leaderLog.ID() > r.ID() {
		g.mu.Unlock()
		return
	}
	p.ledGroup, p.applied, p.appliedNext, p.appliedBy = t, 0, 0, nil
	g.mu.Unlock()
	g.noteLeader(g.node, p.id, r.ID())
	t.awaitAll()
	t.begin()
	g.loggerOf(p.id).Info("this node leads a group of replicated queues", "group", p.id, "reign", r.ID(), "not_attached", len(t.missing()))
	t.startAll()
	if !tasks.Await(r.Over(), g.opts.Tasks.Leaving()) {
		t.retire()
	}
	t.end()
}

// retire stops the engines, waits until their settlements are stored, and transfers leadership.
func (t *ledGroup) retire() {
	t.mu.Lock()
	t.over = true
	engines := maps.Clone(t.engines)
	t.mu.Unlock()
	defer quiesce(engines)()
	for _, e := range engines {
		e.Stop()
	}
	t.awaitStored()
	if m := t.groups.member(t.group.id); m != nil && len(m.Members()) > 1 {
		if err := m.Transfer(""); err != nil {
			t.groups.opts.Logger.Warn("a group of replicated queues was not given to another node", "group", t.group.id, "error", err)
		}
	}
}

// awaitStored waits up to attachTime until everything submitted to the log is stored.
func (t *ledGroup) awaitStored() {
	tasks.Await(submit(t.leaderLog, &block.Op{Kind: block.OpBarrier}), time.After(attachTime))
}

// transfer transfers leadership to member to, or to any caught-up member if to is empty. It first
// stores which messages were consumed, or no-ack consumers would receive them again.
func (g *Groups) transfer(p *group, to string) error {
	g.mu.Lock()
	t, member := p.ledGroup, p.member
	g.mu.Unlock()
	if member == nil {
		return cannotHandOver(true, "the leader has just changed")
	}
	if t != nil {
		t.mu.Lock()
		engines := maps.Clone(t.engines)
		t.mu.Unlock()
		defer time.AfterFunc(resumeTime, quiesce(engines))
		for _, e := range engines {
			e.FlushGone()
		}
		t.awaitStored()
	}
	return member.Transfer(to)
}

// announce tells node which groups this node leads.
func (g *Groups) announce(node string) {
	g.mu.Lock()
	var list []*peerv1.Leads
	for _, p := range g.groups {
		if p.ledGroup != nil {
			list = append(list, &peerv1.Leads{Group: p.id, Reign: p.ledGroup.leaderLog.ID()})
		}
	}
	g.mu.Unlock()
	for _, l := range list {
		g.opts.Cluster.Notify(node, &peerv1.Notice{Leads: l})
	}
}

// attached stops waiting for node. Groups.mu is held.
func (t *ledGroup) attached(node string) {
	if !t.awaited[node] {
		return
	}
	if delete(t.awaited, node); len(t.awaited) == 0 {
		close(t.all)
	}
}

// awaitAll announces this leader and waits up to attachTime for all nodes to attach.
func (t *ledGroup) awaitAll() {
	g := t.groups
	tick := time.NewTicker(announceEvery)
	defer tick.Stop()
	timeout := time.After(attachTime)
	for _, node := range g.opts.Cluster.Reached() {
		g.announce(node)
	}
	for {
		select {
		case <-t.all:
			return
		case <-timeout:
			return
		case <-t.leaderLog.Over():
			return
		case <-tick.C:
		}
		for _, node := range t.missing() {
			g.announce(node)
		}
	}
}

func (t *ledGroup) missing() (list []string) {
	t.groups.mu.Lock()
	defer t.groups.mu.Unlock()
	for node := range t.awaited {
		if node != t.groups.node {
			list = append(list, node)
		}
	}
	return list
}

// begin unpauses the engines.
func (t *ledGroup) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.begun = true
	for id, e := range t.engines {
		t.groups.begin(id, e.Engine)
	}
}

// begin unpauses an engine, after Options.AwaitClients if its queue has just entered the group.
func (g *Groups) begin(id uint64, e Engine) {
	if wait := g.opts.AwaitClients(id); wait == nil || !g.opts.Tasks.Spawn(func() { wait(); e.Begin() }) {
		e.Begin()
	}
}

// engine returns the engine of a queue, starting it if needed. It returns nil if the epoch is over,
// the queue is unknown or sealed, or the metadata is outdated.
func (t *ledGroup) engine(id uint64) Engine {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.engines[id]; e != nil {
		return e.Engine
	}
	if t.over || t.sealed(id) && !t.shelved(id) || !t.current && t.outdated() {
		return nil
	}
	e := &engine{log: engineLog{LeaderLog: t.leaderLog}}
	o := queue.Options{Log: &e.log}
	if !t.current {
		o.Router.WhenCurrent = func(ready func()) { t.waiting = append(t.waiting, ready) }
	}
	if e.Engine = t.groups.opts.Start(id, t.group.id, t.leaderLog, o); e.Engine == nil {
		return nil
	}
	t.engines[id] = e
	if t.begun {
		t.groups.begin(id, e.Engine)
	}
	return e.Engine
}

// startAll starts the engines of all queues, so that their messages expire, and cleans up after
// deletions and moves that earlier leaders did not finish. The group may have a majority while the
// metadata has none, so the queues known locally start first.
func (t *ledGroup) startAll() {
	g := t.groups
	known := t.leaderLog.Queues()
	ctx, cancel := context.WithCancel(g.opts.Tasks.Staying())
	defer cancel()
	go func() {
		if tasks.Await(t.leaderLog.Over(), ctx.Done()) {
			cancel()
		}
	}()
	t.startKnown(ctx)
	for pause := attachTime; g.opts.Cluster.Meta().ReadIndex(ctx) != nil; {
		if !tasks.Sleep(ctx, pause) { // the metadata has no leader
			return
		}
	}
	t.mu.Lock()
	for _, ready := range t.waiting {
		ready()
	}
	t.current, t.waiting = true, nil
	t.mu.Unlock()
	s := g.opts.Cluster.State()
	for _, id := range known {
		switch q := s.QueueByID(id); {
		case id == departures, t.shelved(id):
		case q == nil:
			t.leaderLog.DropQueue(id)
		case t.sealed(id):
			g.opts.Tasks.Spawn(func() { t.resolve(id) })
		case q.Group != 0 && q.Group != t.group.id: // an unfinished copy into this group
			g.opts.Tasks.Spawn(func() { t.discard(q) })
		}
	}
	t.startKnown(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.started = ctx.Err() == nil
}

// startKnown starts the engines of the group's queues in this node's metadata, until ctx ends.
func (t *ledGroup) startKnown(ctx context.Context) {
	for q := range t.groups.opts.Cluster.State().QueuesWithRecords() {
		if q.Group == t.group.id && ctx.Err() == nil {
			t.engine(q.ID)
		}
	}
}

// shelved reports whether the group has the shelf of a deleted queue. No seal applies to that.
func (t *ledGroup) shelved(id uint64) bool {
	q := t.groups.opts.Cluster.State().Shelf(id)
	return q != nil && q.Group == t.group.id
}

// shelve lets the engine of a deleted queue go on as its shelf.
func (t *ledGroup) shelve(id uint64) {
	if e := t.engine(id); e != nil {
		e.Shelve()
	}
}

// drop removes a deleted queue from the log.
func (t *ledGroup) drop(id uint64) {
	t.mu.Lock()
	e, over := t.engines[id], t.over
	delete(t.engines, id)
	t.mu.Unlock()
	switch {
	case over: // the next leader removes it
	case e != nil:
		e.Drop()
		t.groups.opts.End(id, e.Engine)
	default:
		t.leaderLog.DropQueue(id)
	}
}

// end makes the engines step down. This node's handles wait for the next leader.
func (t *ledGroup) end() {
	g := t.groups
	g.leaderOrder.Lock()
	g.mu.Lock()
	p := t.group
	if p.ledGroup == t {
		p.ledGroup = nil
	}
	if p.leader == g.node && p.epoch == t.leaderLog.ID() {
		p.leader, p.reached = "", false
	}
	list := g.handlesOf(p)
	g.mu.Unlock()
	for _, s := range list {
		s.Lose(t.handle(s.ID()))
	}
	g.leaderOrder.Unlock()
	t.mu.Lock()
	t.over = true
	engines := t.engines
	t.engines = nil
	t.mu.Unlock()
	for id, e := range engines {
		g.opts.End(id, e.Engine)
		e.StepDown()
	}
}
