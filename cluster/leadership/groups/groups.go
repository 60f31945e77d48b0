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

// Options configure Groups.
type Options struct {
	Cluster *membership.Cluster
	Tasks   *tasks.Tasks
	// Links connect to the other nodes. It is nil on a standalone node.
	Links *peer.Links
	// Dir holds the journal and snapshots. It is created when this node first joins a group.
	Dir string
	// Mark is the path of a file that records that Dir has held a journal. It lies outside Dir, and
	// is kept and deleted with the metadata.
	Mark string
	// Store is the node's message store. Stored returns its content at startup, by queue. Stored is
	// not called before Open, because a store that is closed before that call stays as a crash left
	// it.
	Store  block.Log
	Stored func() map[uint64]*block.Recovered
	// Start creates a queue's engine from o for the epoch of r. It returns nil if the queue is not
	// in the group. End unregisters the engine. Both may block while a metadata change is applied.
	Start func(id, group uint64, r *replica.LeaderLog, o queue.Options) *queue.Queue
	End   func(id uint64, q *queue.Queue)
	// AwaitClients returns a function that waits until the clients of a queue have re-attached, if
	// the queue has just entered its group. Otherwise it returns nil.
	AwaitClients func(id uint64) func()
	// CallTimeout bounds each metadata proposal made while a queue leaves its group.
	CallTimeout time.Duration
	// ReplaceAfter is how long a member may be unreachable before a spare node replaces it. Zero
	// means never.
	ReplaceAfter time.Duration
	// ScrubInterval is the pause between background passes that verify stored data; 0 turns them off.
	ScrubInterval time.Duration
	// RecoveryWait is how long a member waits after a power cut to compare its log with all other
	// members, before it trusts its own. Zero means no limit.
	RecoveryWait time.Duration
	Logger       *slog.Logger
}

// Groups runs this node's group members and tracks the leaders of all groups.
type Groups struct {
	opts Options
	node string

	trouble atomic.Pointer[error] // error of the last attempt to open a group, or nil

	// atStart is the state passed to Open, kept until the journal is open. Groups created later
	// cannot have lost data.
	atStart atomic.Pointer[meta.State]
	damages atomic.Uint64 // how often damage was found since startup
	suspect chan struct{} // capacity 1; requests a scrub of the journal

	opening sync.Mutex // held while a group is opened or closed
	journal *journal.Journal
	lost    error                           // set if the journal is missing
	written atomic.Pointer[journal.Journal] // journal, for use without holding opening
	disk    journal.Disk                    // for snapshots

	// leaderOrder is held while handles are told of leader changes, to keep those in order. It is
	// locked before mu.
	leaderOrder sync.Mutex

	mu     sync.Mutex // guards the fields below and each group; never held while blocking
	closed bool       // written with opening held too, so either lock allows reading
	groups map[uint64]*group
	queues map[uint64]usedQueue // by id
	// since records since when each preferred leader has been continuously available.
	since map[string]time.Time
	// away records since when each member has been unreachable. Only watch uses it, on the metadata
	// leader.
	away map[string]time.Time
}

// usedQueue is a quorum queue that has a handle on this node.
type usedQueue struct {
	queue *handle.Queue
	group *group
	def   *meta.Queue
}

// New returns Groups with no open members. Call Open to start them.
func New(o Options) *Groups {
	g := &Groups{opts: o, node: o.Cluster.NodeID(), groups: map[uint64]*group{}, queues: map[uint64]usedQueue{},
		suspect: make(chan struct{}, 1), since: map[string]time.Time{}, away: map[string]time.Time{}}
	o.Cluster.OnSilent(g.startFailover)
	return g
}

// group is this node's view of a group, whether or not it is a member.
type group struct {
	id     uint64
	member *replica.Group // nil unless this node's member is open
	opened bool           // the member is open, opening or closing
	// leader is the node that announced epoch, or "" if the leader is unknown.
	leader string
	epoch  uint64
	// ledGroup is not nil while this node leads.
	ledGroup  *ledGroup
	reached   bool   // the leader is reachable
	out       bool   // the leader has reported this node's removal
	replacing string // the lost leader that replaceLeader runs for, or ""
	vacancy   vacancy
	// round counts how often the handles were given a leader. attaching counts those still
	// attaching in this round.
	round, attaching int
	// applied is this leader's applied index at the last reconcile. appliedBy holds the applied
	// index that each member last reported.
	applied   uint64
	appliedBy map[string]uint64
	lags      lags // valid while this node leads
	// alone makes the member the only voter when it is next opened; see Recover.
	alone atomic.Bool
}

// of returns the entry for a group, creating it if needed. mu is held.
func (g *Groups) of(id uint64) *group {
	p := g.groups[id]
	if p == nil {
		p = &group{id: id}
		g.groups[id] = p
	}
	return p
}

// member returns this node's open member of a group, or nil.
func (g *Groups) member(id uint64) *replica.Group {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[id]; p != nil {
		return p.member
	}
	return nil
}

// Open starts this node's members and their maintenance. s must be up to date.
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

// open starts this node's member of a group, retrying with backoff.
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
				_ = member.Close() // the node is shutting down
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

// unwanted reports whether a group that fails to open has been deleted or has removed this node. If
// so it deletes the local data, so that a member that is added again starts from a fresh copy.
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
				// The leader answers with Leads.Out if the group has removed this node.
				g.opts.Cluster.Notify(leader, &peerv1.Notice{Level: &peerv1.Level{Group: p.id}})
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
	if g.closed {
		return nil, nil
	}
	if err := g.openJournal(); err != nil {
		return nil, err
	}
	var members []raft.Server
	if slices.Contains(def.Founders, g.node) { // the leader adds later members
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
	if err == nil && members != nil && member.Standing().Last <= 1 { // it has never had a leader
		g.opts.Tasks.Spawn(func() { g.electFirstLeader(member, def) })
	}
	return member, err
}

// firstElectionTime is how long a new group may lack a leader before another member asks the
// preferred one to campaign again. Its first campaign may have started before the voters were open.
const firstElectionTime = 300 * time.Millisecond

// electFirstLeader makes the preferred leader of a new group campaign without waiting for an
// election timeout.
func (g *Groups) electFirstLeader(member *replica.Group, def *meta.ReplicaGroup) {
	if def.Preferred == g.node {
		if len(def.Founders) > 1 { // a sole member has already campaigned on opening
			member.Stand()
		}
		return
	}
	others := slices.DeleteFunc(slices.Clone(def.Founders), func(m string) bool { return m == def.Preferred })
	if others[0] != g.node {
		return
	}
	for began := time.Now(); time.Since(began) < firstElectionTime; time.Sleep(firstElectionTime / 10) {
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

// storedOf returns the store's content at startup for the queues of a group.
func (g *Groups) storedOf(id uint64) map[uint64]*block.Recovered {
	own := map[uint64]*block.Recovered{}
	for stored, r := range g.opts.Stored() {
		if group, queue, ok := splitStoreID(stored); ok && group == id {
			own[queue] = r
		}
	}
	return own
}

// Use makes handle s follow the leader of q's group. attached is as for handle.Queue.Lead, and is
// called at once if there is no leader. Use does not block.
func (g *Groups) Use(q *meta.Queue, s *handle.Queue, attached func()) {
	g.leaderOrder.Lock()
	defer g.leaderOrder.Unlock()
	g.mu.Lock()
	p := g.of(q.Group)
	g.queues[q.ID] = usedQueue{s, p, q}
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

// Forget undoes Use for a queue that has left its group.
func (g *Groups) Forget(id uint64) {
	g.leaderOrder.Lock()
	defer g.leaderOrder.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.queues, id)
}

// generationShift is the bit position of the queue's generation in an engine's epoch.
const generationShift = 44

// EpochOf returns the epoch of q's engine, given the epoch of its group. Two groups can have the
// same epoch, so it includes q's generation, which grows when q changes groups.
func EpochOf(q *meta.Queue, epoch uint64) uint64 { return q.Generation<<generationShift + epoch }

// leaderOf returns the leader for the handle of queue id, or nil if none is reachable. mu is held.
func (g *Groups) leaderOf(p *group, id uint64) handle.Leader {
	switch {
	case p.leader == g.node && p.ledGroup != nil:
		return p.ledGroup.handle(id)
	case p.leader != "" && p.leader != g.node && p.reached && g.opts.Links != nil:
		return g.opts.Links.Replicated(p.leader, id, EpochOf(g.queues[id].def, p.epoch))
	}
	return nil
}

// Leader returns the node id of a group's leader, or "" if it is unknown or unreachable.
func (g *Groups) Leader(id uint64) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[id]; p != nil && p.reached {
		return p.leader
	}
	return ""
}

// ledGroupOf returns the leader's state for a group, or nil if this node does not lead it.
func (g *Groups) ledGroupOf(id uint64) *ledGroup {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[id]; p != nil {
		return p.ledGroup
	}
	return nil
}

// settledLedGroup is like ledGroupOf, but returns nil until the engines are started and the log has
// been reconciled with the metadata.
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

// LeaderLog returns the leader log of a group, or nil if this node does not lead it or has not
// started its engines yet.
func (g *Groups) LeaderLog(id uint64) *replica.LeaderLog {
	if t := g.settledLedGroup(id); t != nil {
		return t.leaderLog
	}
	return nil
}

// Led returns the engine of q, starting it if needed, or nil if this node does not lead q.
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

// Drop ends the engine of a deleted queue and removes its messages. The caller drops its handle.
func (g *Groups) Drop(q *meta.Queue) {
	g.mu.Lock()
	delete(g.queues, q.ID)
	g.mu.Unlock()
	if t := g.ledGroupOf(q.Group); t != nil {
		g.opts.Tasks.Spawn(func() { t.drop(q.ID) })
	}
}

// Linked records that the link to node is up or lost. It does not block.
func (g *Groups) Linked(node string, up bool) {
	if up {
		g.announce(node)
		g.resume(node)
		return
	}
	g.leaderOrder.Lock()
	defer g.leaderOrder.Unlock()
	g.mu.Lock()
	lost := map[*handle.Queue]handle.Leader{}
	for _, p := range g.groups {
		if p.leader == node && p.reached {
			for _, s := range g.handlesOf(p) {
				lost[s] = g.leaderOf(p, s.ID())
			}
			p.reached = false
		}
		if p.ledGroup != nil {
			p.ledGroup.attached(node) // stop waiting for it
		}
	}
	g.mu.Unlock()
	for s, h := range lost {
		s.Lose(h)
	}
	g.startFailover(node)
}

// resume re-attaches to the groups that node led when the link to it was lost. If node's own link
// to this one stayed up, it will not announce them again. A newer leader announces itself.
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
		g.noteLeader(node, id, epoch)
	}
}

// handlesOf returns the handles of a group's queues. mu is held.
func (g *Groups) handlesOf(p *group) (list []*handle.Queue) {
	for _, u := range g.queues {
		if u.group == p {
			list = append(list, u.queue)
		}
	}
	return list
}

// Noticed handles a notice about a group from node. It does not block.
func (g *Groups) Noticed(node string, n *peerv1.Notice) {
	switch l := n.GetLeads(); {
	case l == nil:
	case l.GetAnew():
		g.forgetEpochs(l.GetGroup())
	case l.GetOut():
		g.excluded(node, l)
	default:
		g.noteLeader(node, l.GetGroup(), l.GetReign())
	}
	if l := n.GetLevel(); l != nil {
		g.noteProgress(node, l)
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

// excluded records the leader's report that this node was removed, which its own log may not show.
func (g *Groups) excluded(leader string, l *peerv1.Leads) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[l.GetGroup()]; p != nil && p.leader == leader && p.epoch == l.GetReign() {
		p.out = true
	}
}

// noteProgress records a member's applied index, or tells the member that it was removed.
func (g *Groups) noteProgress(node string, l *peerv1.Level) {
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
	if p.appliedBy == nil {
		p.appliedBy = map[string]uint64{}
	}
	p.appliedBy[node] = l.GetIndex()
}

// noteLeader records a group's leader and attaches this node's handles to it.
func (g *Groups) noteLeader(node string, id, epoch uint64) {
	g.leaderOrder.Lock()
	defer g.leaderOrder.Unlock()
	g.mu.Lock()
	p := g.of(id)
	switch {
	case epoch < p.epoch && !g.removed(p.leader) || g.closed, epoch == p.epoch && p.leader != node && p.leader != "":
		g.mu.Unlock()
		return
	case epoch == p.epoch && p.leader == node && p.reached: // a repeated announcement
		done := p.attaching == 0
		g.mu.Unlock()
		if done {
			g.tellAttached(node, id, epoch)
		}
		return
	}
	// Disconnect a silent former leader, because handles may be waiting for its answers.
	if former := p.leader; former != node && g.opts.Cluster.Silent(former) {
		g.opts.Tasks.Spawn(func() { g.opts.Cluster.DropSilent(former) })
	}
	p.leader, p.epoch, p.reached = node, epoch, node == g.node || g.opts.Links.Up(node)
	if !p.reached { // see resume
		g.mu.Unlock()
		return
	}
	list := g.handlesOf(p)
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
		if handles[i] == nil { // it has already stepped down
			attached()
			continue
		}
		s.Lead(handles[i], attached)
	}
	attached()
}

// removed reports whether node has left the cluster. Its epoch then no longer counts: a group that
// has lost its majority for good may be recovered with a lower one.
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

// Close closes all handles, members and the journal. Leadership is transferred earlier, by
// ledGroup.retire.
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
	g.stopWaiting() // otherwise a full disk would block the members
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
