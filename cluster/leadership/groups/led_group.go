package groups

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/replica"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// ledGroup is the time in which this node leads a group, with the engines of its queues.
type ledGroup struct {
	groups    *Groups
	group     *group
	leaderLog *replica.LeaderLog

	// awaited are the nodes that may have something of the queues for clients. It is guarded by Groups.mu; all is closed when it is empty.
	awaited map[string]bool
	all     chan struct{}

	releasing sync.Mutex // see release
	noting    sync.Mutex // see noteDeparture

	mu       sync.Mutex // held while an engine is started
	engines  map[uint64]*engine
	arriving map[uint64]bool // see admit
	begun    bool            // all nodes have attached, or their time is over
	current  bool            // the metadata of this node have been up to date since the reign began
	waiting  []func()        // to be called when current is set
	started  bool            // the engines of all queues were started
	over     bool
}

const (
	// attachTime is how long the engines wait for nodes that can be reached.
	attachTime = time.Second
	// tellEvery is how often they are told that there is a leader, until they have answered.
	tellEvery = 200 * time.Millisecond
)

// lead has this node lead a group as long as the reign lasts.
func (g *Groups) lead(p *group, r *replica.LeaderLog) {
	t := &ledGroup{groups: g, group: p, leaderLog: r, awaited: map[string]bool{g.node: true}, all: make(chan struct{}),
		engines: map[uint64]*engine{}, arriving: map[uint64]bool{}}
	for _, node := range g.opts.Cluster.Reached() {
		if !g.opts.Cluster.Silent(node) {
			t.awaited[node] = true
		}
	}
	g.mu.Lock()
	if g.closed || p.ledGroup != nil && p.ledGroup.leaderLog.ID() > r.ID() {
		g.mu.Unlock()
		return
	}
	p.ledGroup, p.applied, p.level = t, 0, nil
	g.mu.Unlock()
	g.led(g.node, p.id, r.ID())
	t.awaitAll()
	t.begin()
	g.opts.Logger.Info("this node leads a group of replicated queues", "group", p.id, "reign", r.ID(), "not_attached", len(t.missing()))
	t.startAll()
	select {
	case <-r.Over():
	case <-g.opts.Tasks.Leaving():
		t.retire()
	}
	t.end()
}

// retire has another member lead when everything that clients of this node have settled is stored.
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
	if m := t.groups.memberOf(t.group); m != nil && len(m.Members()) > 1 {
		if err := m.Transfer(""); err != nil {
			t.groups.opts.Logger.Warn("a group of replicated queues was not given to another node", "group", t.group.id, "error", err)
		}
	}
}

// awaitStored returns when everything that the engines have handed to the log is stored, or that takes too long.
func (t *ledGroup) awaitStored() {
	select {
	case <-submit(t.leaderLog, &block.Op{Kind: block.OpBarrier}):
	case <-time.After(attachTime):
	}
}

// transfer has another member lead a group: to, or if that is empty one that is level. What clients have consumed is stored before: those that do not
// acknowledge would get it again.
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

func (g *Groups) memberOf(p *group) *replica.Group {
	g.mu.Lock()
	defer g.mu.Unlock()
	return p.member
}

// tellAll says to another node which groups this node leads.
func (g *Groups) tellAll(node string) {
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

// attached notes that a node has nothing more to say of the queues. Groups.mu is held.
func (t *ledGroup) attached(node string) {
	if !t.awaited[node] {
		return
	}
	if delete(t.awaited, node); len(t.awaited) == 0 {
		close(t.all)
	}
}

// awaitAll tells all nodes who leads, and waits until they have attached.
func (t *ledGroup) awaitAll() {
	g := t.groups
	tick := time.NewTicker(tellEvery)
	defer tick.Stop()
	timeout := time.After(attachTime)
	for _, node := range g.opts.Cluster.Reached() {
		g.tellAll(node)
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
			g.tellAll(node)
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

// begin opens the engines.
func (t *ledGroup) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.begun = true
	for id, e := range t.engines {
		t.groups.begin(id, e.Queue)
	}
}

// begin has an engine go on when its clients have come back.
func (g *Groups) begin(id uint64, e *queue.Queue) {
	if wait := g.opts.Back(id); wait == nil || !g.opts.Tasks.Spawn(func() { wait(); e.Begin() }) {
		e.Begin()
	}
}

// engine returns the engine of a queue, which it starts if there is none; nil if the reign is over, or this node does not know the queue, or that is
// sealed.
func (t *ledGroup) engine(id uint64) *queue.Queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.engines[id]; e != nil {
		return e.Queue
	}
	if t.over || t.sealed(id) || !t.current && t.outdated() {
		return nil
	}
	e := &engine{log: engineLog{LeaderLog: t.leaderLog}}
	o := queue.Options{Log: &e.log}
	if !t.current {
		o.WhenCurrent = func(ready func()) { t.waiting = append(t.waiting, ready) }
	}
	if e.Queue = t.groups.opts.Start(id, t.group.id, t.leaderLog, o); e.Queue == nil {
		return nil
	}
	t.engines[id] = e
	if t.begun {
		t.groups.begin(id, e.Queue)
	}
	return e.Queue
}

// startAll starts the engines of all queues, whose messages may expire, and forgets queues that were deleted while nobody led the group. A group may have a
// majority when the cluster has none: then the queues that this node knows of go on.
func (t *ledGroup) startAll() {
	g := t.groups
	known := t.leaderLog.Queues()
	ctx, cancel := context.WithCancel(g.opts.Tasks.Staying())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	go func() {
		select {
		case <-t.leaderLog.Over():
			cancel()
		case <-ctx.Done():
		}
	}()
	t.startKnown(ctx)
	for pause := attachTime; g.opts.Cluster.Meta().ReadIndex(ctx) != nil; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause): // the metadata has no leader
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
		case id == departures:
		case q == nil:
			t.leaderLog.DropQueue(id)
		case t.sealed(id):
			g.opts.Tasks.Spawn(func() { t.resolve(id) })
		case q.Group != 0 && q.Group != t.group.id: // it was on its way here
			g.opts.Tasks.Spawn(func() { t.discard(q) })
		}
	}
	t.startKnown(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.started = ctx.Err() == nil
}

// startKnown starts the engines of the queues that the metadata have on this node, until ctx ends.
func (t *ledGroup) startKnown(ctx context.Context) {
	for q := range t.groups.opts.Cluster.State().AllQueues() {
		if q.Group == t.group.id && ctx.Err() == nil {
			t.engine(q.ID)
		}
	}
}

// drop deletes a queue that the metadata does not have any more.
func (t *ledGroup) drop(id uint64) {
	t.mu.Lock()
	e, over := t.engines[id], t.over
	delete(t.engines, id)
	t.mu.Unlock()
	switch {
	case over: // the next leader sees to it
	case e != nil:
		e.Drop()
		t.groups.opts.End(id, e.Queue)
	default:
		t.leaderLog.DropQueue(id)
	}
}

// end ends the engines. Clients of this node wait for the next leader.
func (t *ledGroup) end() {
	g := t.groups
	g.turns.Lock()
	g.mu.Lock()
	p := t.group
	if p.ledGroup == t {
		p.ledGroup = nil
	}
	if p.leader == g.node && p.epoch == t.leaderLog.ID() {
		p.leader, p.reached = "", false
	}
	list := g.sessionsOf(p)
	g.mu.Unlock()
	for _, s := range list {
		s.Lose(t.handle(s.ID()))
	}
	g.turns.Unlock()
	t.mu.Lock()
	t.over = true
	engines := t.engines
	t.engines = nil
	t.mu.Unlock()
	for id, e := range engines {
		g.opts.End(id, e.Queue)
		e.StepDown()
	}
}
