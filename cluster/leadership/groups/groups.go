package groups

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/leadership/peer"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/volume"
)

// Settings are an operator's choices for the groups. They come from the configuration as one value.
type Settings struct {
	// PublishTimeout is how long a publication waits for a leader of its quorum queue before it is
	// refused; 30 s if 0.
	PublishTimeout time.Duration
	// ReplaceAfter is how long a member may be unreachable before a spare node replaces it. Zero
	// means never.
	ReplaceAfter time.Duration
	// ScrubInterval is the pause between background passes that verify stored data; 0 turns them
	// off.
	ScrubInterval time.Duration
	// RecoveryWait is how long a member waits after a power cut to compare its log with all other
	// members, before it trusts its own. Zero means no limit.
	RecoveryWait time.Duration
	// FixedRecoveryWait applies all of RecoveryWait even to nodes that do not run.
	FixedRecoveryWait bool
	// MaxUnsynced is how many bytes of entries the leaders on this node may be ahead of its disk.
	MaxUnsynced int64
	// Volume is the size of the file system of Options.Dir.
	Volume volume.Size
}

// Options configure Groups.
type Options struct {
	Settings
	Cluster *membership.Cluster
	Tasks   *tasks.Tasks
	// Links connect to the other nodes. It is nil on a standalone node.
	Links *peer.Links
	// Dir holds the journal and snapshots. It is created when this node first joins a group.
	Dir string
	// Machine may simulate the disks; see Disks.
	Machine machine.Machine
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
	Start func(id, group uint64, r *replica.LeaderLog, o queue.Options) Engine
	End   func(id uint64, e Engine)
	// Deletion returns the command that deletes a queue.
	Deletion func(*meta.Queue) meta.DeleteQueue
	// AwaitClients returns a function that waits until the clients of a queue have re-attached, if
	// the queue has just entered its group. Otherwise it returns nil.
	AwaitClients func(id uint64) func()
	// Budget is as in replica.Options.
	Budget *budget.Budget
	// CallTimeout bounds each metadata proposal made while a queue leaves its group.
	CallTimeout time.Duration
	Logger      *slog.Logger
}

// Groups runs this node's group members and tracks the leaders of all groups.
type Groups struct {
	opts Options
	node string

	trouble        atomic.Pointer[error]     // error of the last attempt to open a group, or nil
	arrived        atomic.Bool               // see Arriving
	arrivalStalled atomic.Pointer[time.Time] // since when Arriving has found only stalled groups

	// atStart is the state passed to Open, kept until the journal is open. Groups created later
	// cannot have lost data.
	atStart atomic.Pointer[meta.State]
	damages atomic.Uint64 // how often damage was found since startup
	suspect chan struct{} // capacity 1; requests a scrub of the journal

	unsynced raftlag.Budget // of all members

	opening tasks.Mutex // held while a group is opened or closed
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
	// cutOff has the nodes whose links were lost while they were silent or this node was withdrawn, and
	// are not up again.
	cutOff map[string]bool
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
		suspect: make(chan struct{}, 1), since: map[string]time.Time{}, cutOff: map[string]bool{}, away: map[string]time.Time{}}
	g.unsynced.Limit = o.MaxUnsynced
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
	voting    voting
	relieving atomic.Bool // see relieve
	// round counts how often the handles were given a leader. attaching counts those still
	// attaching in this round.
	round, attaching int
	// applied and appliedNext are this leader's applied index at the last two reconciles. appliedBy
	// holds the applied index that each member has reported.
	applied, appliedNext uint64
	appliedBy            map[string]uint64
	lags                 lags // valid while this node leads
	// alone, if set, makes the member the only voter when it is next opened, and holds
	// replica.Options.Sources; see Recover.
	alone atomic.Pointer[[]string]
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
// A shelved queue keeps both.
func (g *Groups) Drop(q *meta.Queue, shelved bool) {
	g.mu.Lock()
	delete(g.queues, q.ID)
	g.mu.Unlock()
	if t := g.ledGroupOf(q.Group); t != nil && shelved {
		g.opts.Tasks.Spawn(func() { t.shelve(q.ID) })
	} else if t != nil {
		g.opts.Tasks.Spawn(func() { t.drop(q.ID) })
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
