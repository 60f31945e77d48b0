package groups

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/leadership/peer"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/store/journal"
)

// Options make Groups.
type Options struct {
	Cluster *membership.Cluster
	Tasks   *tasks.Tasks
	// Links are to the other nodes; nil if there are none.
	Links *peer.Links
	// Dir is where the logs of the groups are. Nothing is there before this node is a member of a group.
	Dir string
	// Mark is a file outside of Dir. It is there once Dir has had a journal, and goes with the metadata that the groups are from.
	Mark string
	// Store is the node's, and Stored returns what it had of each queue when it was opened. It is not called before Open: a store whose node stops
	// before anybody has asked for that stays as the crash has left it.
	Store  block.Log
	Stored func() map[uint64]*block.Recovered
	// Start makes the engine of a queue that this node leads in this reign, based on o; nil if the group does not have the queue. End forgets it. They may wait
	// for a state to take effect.
	Start func(id, group uint64, r *replica.LeaderLog, o queue.Options) *queue.Queue
	End   func(id uint64, q *queue.Queue)
	// Back returns, for a queue that has just come to its group, what waits until its clients have come back to it; else nil.
	Back func(id uint64) func()
	// Sessions are the options of the node's sessions.
	Sessions *handle.Options
	// ReplaceAfter is how long a member cannot be reached until another node takes its place, if there is one; 0 stands for never.
	ReplaceAfter time.Duration
	// ScrubInterval is the pause between background passes that verify stored data; 0 turns them off.
	ScrubInterval time.Duration
	// RecoveryWait is how long a member waits after a power cut to compare its log with all other
	// members, before it trusts its own; 0 stands for no limit.
	RecoveryWait time.Duration
	Logger       *slog.Logger
}

// Groups are the replicated queues of this node.
type Groups struct {
	opts Options
	node string

	trouble atomic.Pointer[error] // why a group could not be opened at the last attempt

	// atStart is the state that Open was given, until the journal is open. Later groups cannot have
	// lost anything.
	atStart atomic.Pointer[meta.State]
	damages atomic.Uint64 // found since the start
	suspect chan struct{} // capacity 1: the journal is to be scrubbed now

	opening sync.Mutex // held while a group is opened or closed
	journal *journal.Journal
	lost    error                           // not nil once the journal was found to be gone
	written atomic.Pointer[journal.Journal] // the same, for Trouble
	disk    journal.Disk                    // for snapshots

	// turns is held while sessions are told of leaders, so that they hear of them in their order. It is taken before mu.
	turns sync.Mutex

	mu     sync.Mutex // nothing that waits is called with it held
	closed bool
	groups map[uint64]*group
	queues map[uint64]used // by id
	// since is when a node that is to lead groups was first seen to be there.
	since map[string]time.Time
	// away is when a member was first seen to be away, as long as this node leads the metadata.
	away map[string]time.Time
}

// used is the session of a queue and its group.
type used struct {
	queue *handle.Queue
	group *group
	def   *meta.Queue
}

// New returns Groups without any.
func New(o Options) *Groups {
	g := &Groups{opts: o, node: o.Cluster.NodeID(), groups: map[uint64]*group{}, queues: map[uint64]used{},
		suspect: make(chan struct{}, 1), since: map[string]time.Time{}, away: map[string]time.Time{}}
	o.Cluster.OnSilent(g.succeed)
	return g
}

// group is what this node knows of a group.
type group struct {
	id     uint64
	member *replica.Group // nil: this node is no member, or not yet
	opened bool           // it is, or is about to be
	// leader is the node that leads the group, "" if that is not known, in this reign.
	leader string
	epoch  uint64
	// ledGroup is not nil while this node leads.
	ledGroup   *ledGroup
	reached    bool   // the leader can be
	out        bool   // the leader says that this node is no member any more
	succeeding string // the lost leader that a goroutine is replacing, "" for none
	vacancy    vacancy
	// round counts when sessions were given a leader, and attaching those of them that have not given that everything.
	round, attaching int
	// applied is how far this node was at the last look, and level how far new members were when they said so last.
	applied uint64
	level   map[string]uint64
	lags    lags // of the members, while this node leads
	// alone has the member be the only one when it is opened next.
	alone atomic.Bool
}

// of returns what is known of a group. mu is held.
func (g *Groups) of(id uint64) *group {
	p := g.groups[id]
	if p == nil {
		p = &group{id: id}
		g.groups[id] = p
	}
	return p
}

// Open opens the groups of s, which is up to date.
func (g *Groups) Open(s *meta.State) {
	g.atStart.Store(s)
	g.Follow(s)
	g.opts.Tasks.Spawn(g.openFormer)
	g.opts.Tasks.Spawn(g.watch)
}

// Follow opens the groups of which this node has become a member.
func (g *Groups) Follow(s *meta.State) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for def := range s.ReplicaGroups() {
		if !slices.Contains(def.Members, g.node) {
			continue
		}
		p := g.of(def.ID)
		if p.opened || g.closed {
			continue
		}
		p.opened = true
		if !g.opts.Tasks.Spawn(func() { g.open(p, def) }) {
			return
		}
	}
}

// open starts this node's member of a group, again and again until it succeeds.
func (g *Groups) open(p *group, def *meta.ReplicaGroup) {
	for wait := tasks.FirstPause; ; {
		member, err := g.start(p, def)
		if err == nil {
			g.trouble.Store(nil)
			g.mu.Lock()
			closed := g.closed
			if !closed {
				p.member = member
			}
			g.mu.Unlock()
			if closed && member != nil {
				_ = member.Close() // whose end this is anyway
			}
			return
		}
		remedy := cmp.Or(Remedy(err), "remove the cause")
		g.opts.Logger.Error("the log of replicated queues cannot be opened, trying again", "group", p.id, "error", err, "remedy", remedy)
		if g.unwanted(p) {
			return
		}
		why := fmt.Errorf("the log of quorum queues cannot be opened: %w", err)
		g.trouble.Store(&why)
		var ok bool
		if wait, ok = g.opts.Tasks.PauseStaying(wait); !ok {
			return
		}
	}
}

// unwanted says whether a group that cannot be opened is deleted, or has removed this node. What is left of it is deleted then, so that a member that was
// removed and is added again gets everything anew.
func (g *Groups) unwanted(p *group) bool {
	wanted := func(def *meta.ReplicaGroup) bool { return def != nil && slices.Contains(def.Members, g.node) }
	if wanted(g.opts.Cluster.State().ReplicaGroup(p.id)) || g.opts.Cluster.Meta().ReadIndex(g.opts.Tasks.Staying()) != nil {
		return false
	}
	if def := g.opts.Cluster.State().ReplicaGroup(p.id); def != nil {
		g.mu.Lock()
		leader, out := p.leader, p.out
		g.mu.Unlock()
		if wanted(def) {
			return false
		}
		if !out {
			if leader != "" {
				g.opts.Cluster.Notify(leader, &peerv1.Notice{Level: &peerv1.Level{Group: p.id}}) // it says so if the group has removed this node
			}
			return false
		}
	}
	g.opening.Lock()
	defer g.opening.Unlock()
	if g.journal != nil {
		if err := replica.Forget(g.journal, g.disk, p.id); err != nil {
			return false
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p.opened, p.out = false, false
	g.trouble.Store(nil)
	return true
}

func (g *Groups) start(p *group, def *meta.ReplicaGroup) (*replica.Group, error) {
	g.opening.Lock()
	defer g.opening.Unlock()
	g.mu.Lock()
	closed := g.closed
	g.mu.Unlock()
	if closed {
		return nil, nil
	}
	if err := g.openJournal(); err != nil {
		return nil, err
	}
	var members []raft.Server
	if slices.Contains(def.Founders, g.node) { // others are added by the leader
		for _, m := range def.Founders {
			members = append(members, raft.Server{ID: raft.ServerID(m), Address: raft.ServerAddress(m)})
		}
	}
	member, err := replica.Open(replica.Options{
		ID: p.id, Node: g.node, Members: members, Alone: p.alone.Load(), Transport: g.transport(p.id), Journal: g.journal, Snapshots: g.disk,
		Store: nodeStore{g.opts.Store, p.id}, Stored: g.storedOf(p.id),
		Timeout: g.opts.Cluster.ElectionTimeout(),
		Peers:   func() []string { return g.peers(p.id) }, RecoveryWait: g.opts.RecoveryWait, ScrubInterval: g.opts.ScrubInterval,
		OnDamage: g.noteDamage,
		OnReplaceable: func(m *replica.Group) {
			g.opts.Tasks.Spawn(func() { g.replace(p, m) })
		},
		OnLead: func(r *replica.LeaderLog) {
			g.opts.Tasks.Spawn(func() { g.lead(p, r) })
		},
		Logger: g.opts.Logger,
	})
	if err == nil {
		p.alone.Store(false)
	}
	if err == nil && members != nil && member.Standing().Last <= 1 { // nobody has led it yet
		g.opts.Tasks.Spawn(func() { g.found(member, def) })
	}
	return member, err
}

// foundTime is how long the first of the other members waits for a new group's leader until it asks the preferred one to stand again: that may have had
// nobody to vote for it yet.
const foundTime = 300 * time.Millisecond

// found has the member that is to lead a new group do so at once: nobody waits for another leader.
func (g *Groups) found(member *replica.Group, def *meta.ReplicaGroup) {
	if def.Preferred == g.node {
		if len(def.Founders) > 1 { // else it has done so when it was opened, and would only begin anew
			member.Stand()
		}
		return
	}
	others := slices.DeleteFunc(slices.Clone(def.Founders), func(m string) bool { return m == def.Preferred })
	if others[0] != g.node {
		return
	}
	for began := time.Now(); time.Since(began) < foundTime; time.Sleep(foundTime / 10) {
		if member.Leader() != "" {
			return
		}
	}
	if err := member.Elect(def.Preferred); err != nil {
		g.opts.Logger.Debug("the node that is to lead a new group could not be asked to do so yet", "group", def.ID, "error", err)
	}
}

func (g *Groups) transport(id uint64) raft.Transport {
	if n := g.opts.Cluster.Network(); n != nil {
		return n.GroupTransport(id)
	}
	_, t := raft.NewInmemTransport(raft.ServerAddress(g.node))
	return t
}

// storedOf returns what the store had of the queues of a group.
func (g *Groups) storedOf(id uint64) map[uint64]*block.Recovered {
	own := map[uint64]*block.Recovered{}
	for stored, r := range g.opts.Stored() {
		if group, queue, ok := parts(stored); ok && group == id {
			own[queue] = r
		}
	}
	return own
}

// Use has a session use a queue of a group from now on. attached is as for handle.Queue.Lead. It does not wait.
func (g *Groups) Use(q *meta.Queue, s *handle.Queue, attached func()) {
	g.turns.Lock()
	defer g.turns.Unlock()
	g.mu.Lock()
	p := g.of(q.Group)
	g.queues[q.ID] = used{s, p, q}
	h, closed := g.leaderOf(p, q.ID), g.closed
	g.mu.Unlock()
	switch {
	case closed:
		s.Close()
	case h != nil:
		s.Lead(h, attached)
		return
	default:
		s.Lose(nil)
	}
	attached()
}

// Forget has a session not use a queue any more that does not belong to its group now.
func (g *Groups) Forget(id uint64) {
	g.turns.Lock()
	defer g.turns.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.queues, id)
}

// generationShift is where the generation begins in the number of an engine's reign.
const generationShift = 44

// EpochOf returns the number that names the engine of q in a reign of its group. Reigns of different groups may have the same number; those of a queue do not.
func EpochOf(q *meta.Queue, epoch uint64) uint64 { return q.Generation<<generationShift + epoch }

// leaderOf returns the handle of a queue with a session at the leader of its group, nil if there is none or it cannot be reached. mu is held.
func (g *Groups) leaderOf(p *group, id uint64) handle.Leader {
	switch {
	case p.leader == g.node && p.ledGroup != nil:
		return p.ledGroup.handle(id)
	case p.leader != "" && p.leader != g.node && p.reached && g.opts.Links != nil:
		return g.opts.Links.Replicated(p.leader, id, EpochOf(g.queues[id].def, p.epoch))
	}
	return nil
}

// Leader returns the id of the node that leads a group, "" if that is not known or it cannot be reached.
func (g *Groups) Leader(id uint64) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[id]; p != nil && p.reached {
		return p.leader
	}
	return ""
}

// ledGroupOf returns the tenure of a group, nil if this node does not lead it.
func (g *Groups) ledGroupOf(id uint64) *ledGroup {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[id]; p != nil {
		return p.ledGroup
	}
	return nil
}

// settledLedGroup is tenureOf for a group whose queues have got their engines, and whose log has been brought in line with the metadata.
func (g *Groups) settledLedGroup(id uint64) *ledGroup {
	t := g.ledGroupOf(id)
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.started || t.over {
		return nil
	}
	return t
}

// LeaderLog returns the present reign of a group, nil if this node does not lead it, or has not started the engines of its queues yet.
func (g *Groups) LeaderLog(id uint64) *replica.LeaderLog {
	if t := g.settledLedGroup(id); t != nil {
		return t.leaderLog
	}
	return nil
}

// Led returns the engine of a queue for other nodes, nil if this node does not lead its group.
func (g *Groups) Led(q *meta.Queue) queue.Handle {
	t := g.ledGroupOf(q.Group)
	if t == nil {
		return nil
	}
	if e := t.engine(q.ID); e != nil {
		return e
	}
	return nil
}

// Drop ends a queue that is deleted. Its session is told by others.
func (g *Groups) Drop(q *meta.Queue) {
	g.mu.Lock()
	delete(g.queues, q.ID)
	g.mu.Unlock()
	if t := g.ledGroupOf(q.Group); t != nil {
		g.opts.Tasks.Spawn(func() { t.drop(q.ID) })
	}
}

// Linked takes note of a link to another node that is up, or lost. It does not wait.
func (g *Groups) Linked(node string, up bool) {
	if up {
		g.tellAll(node)
		g.resume(node)
		return
	}
	g.turns.Lock()
	defer g.turns.Unlock()
	g.mu.Lock()
	lost := map[*handle.Queue]handle.Leader{}
	for _, p := range g.groups {
		if p.leader == node && p.reached {
			for _, s := range g.sessionsOf(p) {
				lost[s] = g.leaderOf(p, s.ID())
			}
			p.reached = false
		}
		if p.ledGroup != nil {
			p.ledGroup.attached(node) // it cannot be waited for
		}
	}
	g.mu.Unlock()
	for s, h := range lost {
		s.Lose(h)
	}
	g.succeed(node)
}

// resume uses the groups again that a node led when the link to it was lost. It does not say so by itself if its own link to this node has held. If
// another one leads by now, that says so.
func (g *Groups) resume(node string) {
	g.mu.Lock()
	led := map[uint64]uint64{}
	for _, p := range g.groups {
		if p.leader == node && !p.reached {
			led[p.id] = p.epoch
		}
	}
	g.mu.Unlock()
	for id, epoch := range led {
		g.led(node, id, epoch)
	}
}

// sessionsOf returns the sessions of the queues of a group. mu is held.
func (g *Groups) sessionsOf(p *group) (list []*handle.Queue) {
	for _, u := range g.queues {
		if u.group == p {
			list = append(list, u.queue)
		}
	}
	return list
}

// Noticed takes what the leader of a group, or one whose leader this node is, says. It does not wait.
func (g *Groups) Noticed(node string, n *peerv1.Notice) {
	switch l := n.GetLeads(); {
	case l == nil:
	case l.GetAnew():
		g.forgetEpochs(l.GetGroup())
	case l.GetOut():
		g.excluded(node, l)
	default:
		g.led(node, l.GetGroup(), l.GetReign())
	}
	if l := n.GetLevel(); l != nil {
		g.noteLevel(node, l)
		g.noteLag(l.GetGroup(), node, l)
	}
	if l := n.GetLeaderless(); l != nil {
		g.noteLeaderless(node, l)
	}
	if a := n.GetAttached(); a != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		if p := g.groups[a.GetGroup()]; p != nil && p.ledGroup != nil && p.ledGroup.leaderLog.ID() == a.GetReign() {
			p.ledGroup.attached(node)
		}
	}
}

// excluded takes note that this node is no member of a group any more, whatever its own log says.
func (g *Groups) excluded(leader string, l *peerv1.Leads) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[l.GetGroup()]; p != nil && p.leader == leader && p.epoch == l.GetReign() {
		p.out = true
	}
}

// noteLevel notes how far a new member is.
func (g *Groups) noteLevel(node string, l *peerv1.Level) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[l.GetGroup()]
	if p == nil || p.ledGroup == nil || p.member == nil {
		return
	}
	if p.member.Removed(node) {
		g.opts.Cluster.Notify(node, &peerv1.Notice{Leads: &peerv1.Leads{Group: p.id, Reign: p.ledGroup.leaderLog.ID(), Out: true}})
		return
	}
	if p.level == nil {
		p.level = map[string]uint64{}
	}
	p.level[node] = l.GetIndex()
}

// led takes note of who leads a group, and gives it what clients of this node have of the queues.
func (g *Groups) led(node string, id, epoch uint64) {
	g.turns.Lock()
	defer g.turns.Unlock()
	g.mu.Lock()
	p := g.of(id)
	switch {
	case epoch < p.epoch && !g.removed(p.leader) || g.closed, epoch == p.epoch && p.leader != node && p.leader != "":
		g.mu.Unlock()
		return
	case epoch == p.epoch && p.leader == node && p.reached: // it asks again
		done := p.attaching == 0
		g.mu.Unlock()
		if done {
			g.tellAttached(node, id, epoch)
		}
		return
	}
	if former := p.leader; former != node && g.opts.Cluster.Silent(former) { // sessions may be waiting for its answers
		g.opts.Tasks.Spawn(func() { g.opts.Cluster.DropSilent(former) })
	}
	p.leader, p.epoch, p.reached = node, epoch, node == g.node || g.opts.Links.Up(node)
	if !p.reached { // see resume
		g.mu.Unlock()
		return
	}
	list := g.sessionsOf(p)
	handles := make([]handle.Leader, len(list))
	for i, s := range list {
		handles[i] = g.leaderOf(p, s.ID())
	}
	p.round++
	p.attaching = len(list) + 1
	round := p.round
	g.mu.Unlock()
	attached := func() {
		g.mu.Lock()
		if p.round == round {
			p.attaching--
		}
		done := p.round == round && p.attaching == 0
		g.mu.Unlock()
		if done {
			g.tellAttached(node, id, epoch)
		}
	}
	for i, s := range list {
		if handles[i] == nil { // it is none any more
			attached()
			continue
		}
		s.Lead(handles[i], attached)
	}
	attached()
}

// removed says whether the cluster does not have a node any more. A group that has lost its majority for ever may go on from an earlier reign.
func (g *Groups) removed(node string) bool {
	return node != "" && g.opts.Cluster.State().Node(node) == nil
}

func (g *Groups) tellAttached(node string, id, epoch uint64) {
	if node == g.node {
		g.Noticed(node, &peerv1.Notice{Attached: &peerv1.Attached{Group: id, Reign: epoch}})
		return
	}
	g.opts.Cluster.Notify(node, &peerv1.Notice{Attached: &peerv1.Attached{Group: id, Reign: epoch}})
}

// Close ends all groups. Those that this node leads are given to others before.
func (g *Groups) Close() {
	g.opening.Lock()
	defer g.opening.Unlock()
	g.mu.Lock()
	g.closed = true
	var members []*replica.Group
	for _, p := range g.groups {
		if p.member != nil {
			members = append(members, p.member)
		}
	}
	var list []*handle.Queue
	for _, u := range g.queues {
		list = append(list, u.queue)
	}
	g.mu.Unlock()
	for _, s := range list {
		s.Close()
	}
	g.stopWaiting() // the members would wait for the journal
	var wait sync.WaitGroup
	for _, m := range members {
		wait.Go(func() {
			if err := m.Close(); err != nil {
				g.opts.Logger.Warn("a group of replicated queues did not end in order", "error", err)
			}
		})
	}
	wait.Wait()
	if g.journal != nil {
		if err := g.journal.Close(); err != nil {
			g.opts.Logger.Error("the log of replicated queues was not closed in order", "error", err)
		}
	}
}
