package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/internal/raftpulse"
	"github.com/brokerd/brokerd/store/journal"
)

// Options make a Group.
type Options struct {
	// ID is the group's, which is never used again for another one.
	ID uint64
	// Node is this member's id.
	Node string
	// Members are those of a new group, this one included. They do not count once there is a log.
	Members []raft.Server
	// Alone makes this member the only one, as the others are lost for ever for the greater part. Of those that are left it has the latest entry.
	Alone bool
	// Transport carries Raft's messages of this group alone. The group closes it.
	Transport raft.Transport
	// Journal has the log of the group, and Snapshots small files that say what the log before was.
	Journal   *journal.Journal
	Snapshots journal.Disk
	// Store is the node's: it takes what lives longer than the log, and what engines write out to free memory. Stored is what it has found at its
	// start of the group's queues.
	Store  block.Log
	Stored map[uint64]*block.Recovered
	// KeepLog is how many bytes of the log stay, for members that were away. Between one and two times as many are there, and less if other groups write
	// more: the journal does not grow beyond four times as many for any group. 256 MiB by default.
	KeepLog int64
	// Timeout is how long a member waits for word from the leader before it stands for election: 2 s by default. A leader that reaches no
	// majority steps down after three quarters of it.
	Timeout time.Duration
	// OnLead is called when this node has begun to lead the group, and must not block. It may be nil.
	OnLead func(*LeaderLog)
	// Peers returns the nodes that are to be members, whatever the log says; by default Members.
	Peers func() []string
	// RecoveryWait is raftfence.Options.Patience.
	RecoveryWait time.Duration
	// ScrubInterval is the pause between two passes that verify all blocks; 0 turns them off.
	ScrubInterval time.Duration
	// OnDamage is called when the member finds damage. OnReplaceable is called, repeatedly, while the
	// leader is intact and this member is not: the owner may close it, call Discard and open it again.
	// Neither may block; both may be nil.
	OnDamage      func()
	OnReplaceable func(*Group)
	// repeat is how often a leader tells members that have everything how far all is committed: every second by default.
	repeat time.Duration
	// Now is the clock, in Unix milliseconds; nil for the system's.
	Now    func() int64
	Logger *slog.Logger
}

func (o *Options) setDefaults() {
	if o.KeepLog == 0 {
		o.KeepLog = keepLog
	}
	if o.Timeout == 0 {
		o.Timeout = 2 * time.Second
	}
	if o.repeat == 0 {
		o.repeat = time.Second
	}
	if o.Peers == nil {
		var ids []string
		for _, m := range o.Members {
			ids = append(ids, string(m.ID))
		}
		o.Peers = func() []string { return ids }
	}
	if o.OnDamage == nil {
		o.OnDamage = func() {}
	}
	if o.OnReplaceable == nil {
		o.OnReplaceable = func(*Group) {}
	}
	if o.Now == nil {
		o.Now = func() int64 { return time.Now().UnixMilli() }
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
}

// maxSent is how many entries one message to a member may have. Both ends hold it in memory: up to 16 MiB.
const maxSent = 16 << 20 / maxEntry

// raftConfig returns Raft's settings. A short CommitTimeout sends empty messages all the time.
func (o *Options) raftConfig(leads chan bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(o.Node)
	c.Logger = hclog.FromStandardLogger(slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		&hclog.LoggerOptions{Name: fmt.Sprintf("group %d", o.ID), Level: hclog.Warn})
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = o.Timeout, o.Timeout, o.Timeout*3/4
	c.CommitTimeout = o.repeat
	c.MaxAppendEntries = maxSent
	c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = never, time.Hour, 0 // see compact
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = leads
	return c
}

// Group is this node's member of a group of replicated queues. All methods are safe for concurrent use.
type Group struct {
	opts      Options
	member    *member
	raft      *raft.Raft
	pulse     *raftpulse.Pulse
	fence     *raftfence.Fence
	log       *journal.Log
	snapshots *snapshots
	transport raft.WithClose  // of raft
	heard     chan<- raft.RPC // by raft

	leads      chan bool     // from Raft
	full       chan struct{} // see push
	ended      chan struct{} // capacity 1: a reign is over
	stop       chan struct{}
	background sync.WaitGroup
	close      sync.Once
	closed     error
	yielding   atomic.Bool
	scrubber   scrubber
	pauses     pauses

	mu        sync.Mutex
	closing   bool
	leaderLog *LeaderLog    // nil: this node does not lead
	changed   chan struct{} // closed when reign changes
}

// Open starts this node's member. It deletes from the node's store what the group's queues do not need.
func Open(o Options) (*Group, error) {
	o.setDefaults()
	g := &Group{opts: o, log: o.Journal.Log(o.ID), leads: make(chan bool, 16), full: make(chan struct{}, 1), ended: make(chan struct{}, 1),
		stop: make(chan struct{}), changed: make(chan struct{}), pauses: pauses{long: o.Timeout / 2}}
	g.scrubber.wake = make(chan struct{}, 1)
	g.pauses.running()
	if err := g.open(); err != nil {
		if c, ok := o.Transport.(raft.WithClose); ok {
			err = errors.Join(err, c.Close())
		}
		return nil, fmt.Errorf("replica: opening group %d: %w", o.ID, err)
	}
	g.background.Go(g.lead)
	g.background.Go(g.push)
	g.background.Go(g.compact)
	g.background.Go(func() {
		fenced := g.fence.Raised()
		g.fence.Run(g.raft, g.stop)
		if m := g.Members(); len(m) == 1 && m[0] == (Member{o.Node, true}) {
			g.Stand() // there is nobody to wait for
		}
		g.scrub(fenced || o.ScrubInterval > 0)
	})
	g.background.Go(func() { g.pulse.Run(g.stop) })
	return g, nil
}

// Delete deletes everything that the member has on disk. It is closed, and the group can do without it.
func (g *Group) Delete() error {
	if err := Forget(g.opts.Journal, g.opts.Snapshots, g.opts.ID); err != nil {
		return err
	}
	return g.deleteBlocks()
}

// deleteBlocks durably deletes what the closed member has in the node's store.
func (g *Group) deleteBlocks() error {
	w := newStoreWriter(g.opts.Store)
	for id, q := range g.member.state.queues {
		w.written = appendRemains(w.written, id, q.inStore())
	}
	return w.undo()
}

// Forget deletes what a group has in the journal and in snapshots. Nobody has it open.
func Forget(j *journal.Journal, snapshots journal.Disk, group uint64) error {
	if err := j.Drop(group); err != nil { // first: see Group.open
		return fmt.Errorf("replica: deleting the log of group %d: %w", group, err)
	}
	if err := removeSnapshots(snapshots, group); err != nil {
		return fmt.Errorf("replica: deleting the snapshots of group %d: %w", group, err)
	}
	return nil
}

func (g *Group) open() error {
	o := &g.opts
	snapshots, state, err := g.restore()
	if err != nil {
		return err
	}
	g.member = &member{log: g.log, store: o.Store, logger: o.Logger, state: state}
	g.member.pressure.tooLong = func() bool { return g.log.Span() >= spanPressed*o.KeepLog/4 }
	snapshots.member, g.snapshots = g.member, snapshots
	if err := g.member.sweep(o.Stored); err != nil {
		return err
	}
	config := o.raftConfig(g.leads)
	if err := g.bootstrap(config, snapshots); err != nil {
		return err
	}
	if o.Alone {
		if err := g.takeOver(); err != nil {
			return err
		}
	}
	g.fence, err = raftfence.New(raftfence.Options{Node: o.Node, Store: g.log, Transport: o.Transport, Peers: o.Peers, Patience: o.RecoveryWait,
		Verified: g.scrubber.vouch, Logger: o.Logger.With("group", o.ID)})
	if err != nil {
		return err
	}
	g.log.SkipCommands(state.index + 1)
	transport, heard := newTransport(o.Transport, g.unfit, g.admit, g.member.ahead.durable, g.full)
	g.transport, g.heard = transport.(raft.WithClose), heard
	if g.raft, err = raft.NewRaft(config, g.member, &raftLog{g.log, snapshots, transport.(interface{ leads() bool }).leads}, g.fence.Stable(), snapshots, transport); err != nil {
		return errors.Join(err, g.transport.Close())
	}
	transport.(interface{ start(*raft.Raft) }).start(g.raft)
	g.pulse = raftpulse.New(g.raft)
	damaged := g.yieldSoon
	g.member.damaged.Store(&damaged)
	return nil
}

// blank says that the member has nothing, not even the first entry.
func (g *Group) blank() bool {
	last, _ := g.log.LastIndex()
	return last == 0 && g.snapshots.end.Load() == nil
}

// bootstrap writes the first entry of a new group, which says who its members are.
func (g *Group) bootstrap(config *raft.Config, snapshots raft.SnapshotStore) error {
	// A crash within an earlier attempt leaves the first term and no log. Nothing was promised to anybody then.
	if last, _ := g.log.LastIndex(); last == 0 {
		if n, err := g.log.GetUint64(keyTerm); err == nil && n == 1 {
			if err := g.log.SetUint64(keyTerm, 0); err != nil {
				return err
			}
		}
	}
	known, err := raft.HasExistingState(g.log, g.log, snapshots)
	if err != nil || known || len(g.opts.Members) == 0 {
		return err
	}
	return raft.BootstrapCluster(config, g.log, g.log, snapshots, g.opts.Transport, raft.Configuration{Servers: g.opts.Members})
}

// LeaderLog returns the present reign, once this node leads the group and has applied everything that was committed before.
func (g *Group) LeaderLog(ctx context.Context) (*LeaderLog, error) {
	for {
		g.mu.Lock()
		r, changed := g.leaderLog, g.changed
		g.mu.Unlock()
		if r != nil {
			return r, nil
		}
		select {
		case <-changed:
		case <-g.stop:
			return nil, ErrSteppedDown
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Queues returns the queues of which the group has something. The caller drops those that are deleted: see Reign.DropQueue.
func (g *Group) Queues() (list []uint64) {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	for id := range g.member.state.queues {
		list = append(list, id)
	}
	return list
}

// State returns the state of that name that this member has of a queue, "" if there is none.
func (g *Group) State(queue, name uint64) string {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	if q := g.member.state.queues[queue]; q != nil {
		return q.states.Get(name)
	}
	return ""
}

// Close ends the member. The journal stays open. A leader that reaches no majority takes as long as it needs to notice that.
func (g *Group) Close() error {
	g.close.Do(func() {
		close(g.stop)
		g.member.closing.Store(true)
		g.mu.Lock()
		g.closing = true
		old := g.leaderLog
		g.mu.Unlock()
		g.succeed(old, nil)
		var err error
		if g.raft.State() != raft.Leader {
			// The leader may be sending this member all that the group has. Raft would wait for the end of that, only to forget it.
			err = g.transport.Close()
		}
		// Raft forgets what it has just given to the state machine when it is shut down, and never answers. So everything is answered before.
		g.background.Wait()
		ended := g.raft.Shutdown()
		// Raft would close the transport when its senders have ended, which may wait for the answer of a member that hangs.
		g.closed = errors.Join(err, g.transport.Close(), ended.Error())
		_ = g.member.ahead.waitAll() // the log may be opened again; the journal reports a failure
	})
	return g.closed
}

// announce makes r the present reign.
func (g *Group) announce(r *LeaderLog) {
	if g.succeed(nil, r) && g.opts.OnLead != nil {
		g.opts.OnLead(r)
	}
}

// succeed puts next in the place of old, if that is the present reign, and ends old. If it does not, next is over as well.
func (g *Group) succeed(old, next *LeaderLog) bool {
	g.mu.Lock()
	ok := g.leaderLog == old && (next == nil || !g.closing)
	if ok {
		g.leaderLog = next
		close(g.changed)
		g.changed = make(chan struct{})
	}
	g.mu.Unlock()
	if old != nil {
		old.end()
	}
	if !ok && next != nil {
		next.end()
	}
	return ok
}

// stepDown ends a reign in which an entry failed. If this node still leads, another one begins.
func (g *Group) stepDown(r *LeaderLog) {
	g.succeed(r, nil)
	select {
	case g.ended <- struct{}{}:
	default:
	}
}

// leadPause is the time between two attempts to begin a reign.
const leadPause = 50 * time.Millisecond

// lead begins a reign whenever Raft has made this node the leader.
func (g *Group) lead() {
	leader := false
	var again <-chan time.Time
	for {
		select {
		case <-g.stop:
			return
		default:
		}
		select {
		case leader = <-g.leads:
			g.mu.Lock()
			old := g.leaderLog
			g.mu.Unlock()
			g.succeed(old, nil)
		case <-g.ended:
		case <-again:
		case <-g.stop:
			return
		}
		again = nil
		g.mu.Lock()
		present := g.leaderLog != nil
		g.mu.Unlock()
		if leader && !present && g.member.halted.get() == nil && !g.begin() {
			again = time.After(leadPause)
		}
	}
}

// begin begins a reign: with an entry that has nothing in it, and that this node has applied.
func (g *Group) begin() bool {
	r := newLeaderLog(g, g.raft.CurrentTerm())
	var e encoder
	e.begin(header{term: r.term, time: g.opts.Now()})
	future := g.raft.Apply(e.buf, 0)
	early := g.serveEarly(r)
	if future.Error() != nil || future.Response() != true {
		g.succeed(r, nil)
		return false
	}
	r.id = future.Index()
	p := newProposer(r)
	g.background.Go(p.run)
	if !early {
		g.announce(r)
	}
	return true
}

// push has Raft's senders go on. One that is woken sends a message, and sleeps until there is another entry or CommitTimeout is over, even if its member needs
// more than a message may have. So that gets another entry, which does not count, as it is of no term. It is not for the proposer, whose entries may all wait
// for this very member.
func (g *Group) push() {
	var e encoder
	e.begin(header{})
	for {
		select {
		case <-g.full:
			_ = g.raft.Apply(e.buf, time.Second) // no matter whether this node still leads
		case <-g.stop:
			return
		}
	}
}

// compactEvery is how often the length of the log is looked at.
const compactEvery = time.Second

// compact takes a snapshot when the log has twice the length that stays, or the journal since its first
// entry has reached spanCut. Raft then deletes its beginning.
func (g *Group) compact() {
	tick := clock.NewTicker(min(compactEvery, g.opts.Timeout/4))
	defer tick.Stop()
	for tried := int64(0); ; {
		select {
		case <-tick.C():
			g.pauses.running() // a long snapshot counts as a pause, which costs an entry
		case <-g.stop:
			return
		}
		if !g.scrubber.resave.Swap(false) && g.log.Bytes() < 2*g.opts.KeepLog && g.log.Span() < spanCut*g.opts.KeepLog/4 {
			continue
		}
		err := g.raft.Snapshot().Error()
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			g.proposeNoop()
			err = g.cutAgain()
		}
		if err != nil && !errors.Is(err, raft.ErrRaftShutdown) && !errors.Is(err, errClosing) && g.member.halted.get() == nil {
			g.opts.Logger.Warn("the log of a group of replicated queues could not be cut, trying again", "group", g.opts.ID, "error", err)
		}
		tried = g.moveOn(tried)
	}
}

// moveShare is how many times as much as a log that cannot be cut others have to write, before that is written again.
const moveShare = 4

// moveOn has a log that stands still written again at the end of the journal, which would else keep all that other groups write. That is for a
// group without majority: what it has not applied cannot be cut. It takes and returns the span of the log after the last attempt, so that
// attempts that fail cost no more than those that succeed.
func (g *Group) moveOn(tried int64) int64 {
	if span := g.log.Span(); span < max(spanCut*g.opts.KeepLog/4, tried)+moveShare*g.log.Bytes() {
		return min(tried, span)
	}
	if err := g.log.Move(g.stop); err != nil && !errors.Is(err, journal.ErrNotMoved) {
		g.opts.Logger.Warn("the log of a group of replicated queues could not be written again", "group", g.opts.ID, "error", err)
	}
	return g.log.Span()
}

// cutAgain takes the last snapshot once more, so that less of the log stays. Raft does not as long as this node has applied nothing since its start, which may
// be for ever if the group is idle, or has no majority.
func (g *Group) cutAgain() error {
	s := g.snapshots
	s.mu.Lock()
	there, last := s.name != "", s.last
	s.mu.Unlock()
	first, err := g.log.FirstIndex()
	if err != nil || !there || first == 0 || first > last.Index { // what is behind it was not applied, and is needed
		return err
	}
	taken, err := g.member.Snapshot()
	if err != nil || taken.(*image).state.index != last.Index {
		return err
	}
	if err := taken.Persist(&sink{to: s, meta: last}); err != nil {
		return err
	}
	return g.log.DeleteRange(first, last.Index)
}

// proposeNoop adds an entry that changes nothing, if this member leads: then all can take a snapshot of a group that is idle.
func (g *Group) proposeNoop() {
	g.mu.Lock()
	r := g.leaderLog
	g.mu.Unlock()
	if r != nil {
		r.ProposeNoop()
	}
}
