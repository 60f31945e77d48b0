package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/raftpulse"
	"github.com/brokerd/brokerd/internal/raftread"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/segment"
	"github.com/brokerd/brokerd/store/volume"
)

// Options configure a Group.
type Options struct {
	// ID identifies the group. It is never reused.
	ID uint64
	// Streams says that the group carries streams instead of quorum queues. Segments holds
	// their files, and no other group's.
	Streams  bool
	Segments segment.Disk
	// SegmentSize is how many bytes of a stream one file holds. It is part of the format, so only
	// tests change the default of 32 MiB.
	SegmentSize int64
	// Node is this member's id.
	Node string
	// Members are the initial members of a new group, including this one. An existing log overrides
	// them.
	Members []raft.Server
	// Alone makes this member the only voter, to recover from the permanent loss of a majority. It
	// must have the most up-to-date log of the survivors. Sources then stay members without a vote,
	// because they may have the only copy of what this member lacks of its streams.
	Alone   bool
	Sources []string
	// Transport carries Raft's messages of this group alone. The group closes it.
	Transport raft.Transport
	// Journal holds the group's log, and Snapshots its snapshot files.
	Journal   *journal.Journal
	Snapshots journal.Disk
	// Store is the node's message store. It receives the blocks that outlive their log entries, and
	// those that engines spill to free memory. Stored is what it recovered for the group's queues
	// at startup.
	Store  block.Log
	Stored map[uint64]*block.Recovered
	// KeepLog is the number of log bytes that compaction retains for lagging members; the default
	// is 256 MiB. The log varies between one and two times that size. It is shorter if other groups
	// write more, because no group may pin more than four times KeepLog of the journal.
	KeepLog int64
	// Volume is the size of the file system of Segments.
	Volume volume.Size
	// Unsynced bounds how far a leader runs ahead of its journal. The groups of a node share it. If it
	// is nil, one write may be in flight.
	Unsynced *raftlag.Budget
	// Room returns how many more bytes Store takes, and DiskAlarm whether this node blocks publishers
	// for lack of space; see space.go. The default is a disk without limit.
	Room      func() int64
	DiskAlarm func() bool
	// Timeout is Raft's heartbeat and election timeout; the default is 2 s. A leader that reaches
	// no majority steps down after three quarters of it.
	Timeout time.Duration
	// OnLead is called when this node starts an epoch as leader. It must not block, and may be nil.
	OnLead func(*LeaderLog)
	// HandOver is called for the transfers that the member plans itself: when it is to leave, or to
	// replace its copy. The owner prepares its engines, and calls Group.Transfer. It may be nil.
	HandOver func(to string) error
	// Peers returns the intended members, regardless of the log. The default returns Members.
	Peers func() []string
	// RecoveryWait is raftfence.Options.Patience.
	RecoveryWait time.Duration
	// Absent is as in raftfence.Options.
	Absent func(node string) bool
	// Away reports whether a member is out of reach, and will need the log to catch up. It must not
	// block. Nil means that this is not known.
	Away func(node string) bool
	// ScrubInterval is the pause between two passes that verify all blocks; 0 turns them off.
	ScrubInterval time.Duration
	// OnDamage is called when the member finds damage. OnReplaceable is called, repeatedly, while
	// the leader is intact and this member is not: the owner may close it, call Discard and open it
	// again. Neither may block; both may be nil.
	OnDamage      func()
	OnReplaceable func(*Group)
	// OnReopen is called once, when the member has halted because it could not sync its segments or
	// read an entry to apply. The owner closes it and opens it again, which replays the log. It must
	// not block, and may be nil.
	OnReopen func(*Group)
	// SharesBodies reports whether all members understand entries in which queues share a body. It
	// is called when two could, and must not block. Nil means that they do.
	SharesBodies func() bool
	// PacksTransfers is the like for packed transfers, which leave no trace on a disk.
	PacksTransfers func() bool
	// FitsWindows is the like for transfers whose windows are fitted to Budget.
	FitsWindows func() bool
	// Budget counts the bodies that transfers remember. It may be nil.
	Budget *budget.Budget
	// commitTimeout is how often a leader resends the commit index to followers that are caught up;
	// the default is 1 s.
	commitTimeout time.Duration
	// readPatience is diskread.Patience; tests shorten it.
	readPatience time.Duration
	// Now is the clock, in Unix milliseconds; nil for the system's.
	Now    func() int64
	Logger *slog.Logger
}

func (o *Options) setDefaults() {
	o.KeepLog = cmp.Or(o.KeepLog, 256<<20)
	o.SegmentSize = cmp.Or(o.SegmentSize, 32<<20)
	o.Timeout = cmp.Or(o.Timeout, 2*time.Second)
	o.commitTimeout = cmp.Or(o.commitTimeout, time.Second)
	o.readPatience = cmp.Or(o.readPatience, diskread.Patience)
	if o.Peers == nil {
		var ids []string
		for _, m := range o.Members {
			ids = append(ids, string(m.ID))
		}
		o.Peers = func() []string { return ids }
	}
	if o.Room == nil {
		o.Room = anyRoom
	}
	if o.DiskAlarm == nil {
		o.DiskAlarm = func() bool { return false }
	}
	if o.OnDamage == nil {
		o.OnDamage = func() {}
	}
	if o.OnReplaceable == nil {
		o.OnReplaceable = func(*Group) {}
	}
	if o.OnReopen == nil {
		o.OnReopen = func(*Group) {}
	}
	if o.SharesBodies == nil {
		o.SharesBodies = func() bool { return true }
	}
	if o.PacksTransfers == nil {
		o.PacksTransfers = func() bool { return true }
	}
	if o.Now == nil {
		o.Now = func() int64 { return time.Now().UnixMilli() }
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
}

// maxSent bounds the entries in one AppendEntries request to 16 MiB, which both ends hold in
// memory.
const maxSent = 16 << 20 / maxEntry

// raftConfig returns Raft's settings. A short CommitTimeout sends empty messages all the time.
func (o *Options) raftConfig(leads chan bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(o.Node)
	c.Logger = hclog.FromStandardLogger(slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		&hclog.LoggerOptions{Name: fmt.Sprintf("group %d", o.ID), Level: hclog.Warn})
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = o.Timeout, o.Timeout, o.Timeout*3/4
	c.CommitTimeout = o.commitTimeout
	c.MaxAppendEntries = maxSent
	c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = never, time.Hour, 0 // see compact
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = leads
	return c
}

// Group is this node's member of a group of replicated queues. All methods are safe for concurrent
// use.
type Group struct {
	opts      Options
	member    *member
	raft      *raft.Raft
	pulse     *raftpulse.Pulse
	fence     *raftfence.Fence
	catchUp   catchUp
	fork      *raftfork.Guard
	log       *journal.Log
	snapshots *snapshots
	transport transport

	leads      chan bool     // leadership changes, from Raft
	full       chan struct{} // capacity 1: a follower was sent a full batch; see push
	ended      chan struct{} // capacity 1: a failed entry ended the epoch
	stop       chan struct{}
	background sync.WaitGroup
	close      sync.Once
	closed     error
	yielding   atomic.Bool
	hasCopies  atomic.Bool  // it has proposed a shared body; until then no entry is searched for one
	latency    atomic.Int64 // see Standing.CommitLatency
	scrubber   scrubber
	pauses     pauses
	released   atomic.Uint64 // last entry that is not retained for lagging members; see space.go

	mu        sync.Mutex
	closing   bool
	leaderLog *LeaderLog // nil unless this node leads
}

// Open starts this node's member. It deletes stored blocks that the group's queues no longer use.
func Open(o Options) (*Group, error) {
	o.setDefaults()
	g := &Group{opts: o, log: o.Journal.Log(o.ID), leads: make(chan bool, 16), full: make(chan struct{}, 1), ended: make(chan struct{}, 1),
		stop: make(chan struct{}), pauses: pauses{long: o.Timeout / 2}}
	g.scrubber.wake = make(chan struct{}, 1)
	g.pauses.running()
	if err := g.open(); err != nil {
		err = errors.Join(err, raftpulse.CloseTransport(o.Transport))
		return nil, fmt.Errorf("replica: opening group %d: %w", o.ID, err)
	}
	g.background.Go(g.lead)
	g.background.Go(g.push)
	g.background.Go(g.compact)
	g.background.Go(g.reportSettled)
	g.background.Go(g.recordApplied)
	g.background.Go(g.watchReads)
	if o.Streams {
		g.background.Go(g.member.streams.run)
		g.background.Go(g.member.streams.repair)
	}
	g.background.Go(func() {
		fenced := g.fence.Raised()
		g.fence.Run(g.raft, g.transport, g.stop)
		if m := g.Members(); (len(m) == 1 || o.Alone) && slices.Contains(m, Member{o.Node, true}) {
			g.Stand() // the only voter need not wait for the election timeout
		}
		g.scrub(fenced || o.ScrubInterval > 0)
	})
	g.background.Go(func() { g.pulse.Run(g.stop) })
	return g, nil
}

// Delete deletes all of the member's data from disk. The member must be closed, and the group must
// no longer need it.
func (g *Group) Delete() error {
	if err := Forget(g.opts.Journal, g.opts.Snapshots, g.opts.ID); err != nil {
		return err
	}
	return g.deleteBlocks()
}

// deleteBlocks durably deletes the closed member's blocks from the node's store, or its segments.
func (g *Group) deleteBlocks() error {
	if g.opts.Streams {
		_, err := segment.Open(g.opts.Segments, g.opts.SegmentSize, nil)
		return err
	}
	w := newStoreWriter(g.opts.Store)
	for id, q := range g.member.state.queues {
		w.written = appendGarbage(w.written, id, q.inStore())
	}
	return w.undo()
}

// Forget deletes a group's log and snapshots. The group must not be open.
func Forget(j *journal.Journal, snapshots journal.Disk, group uint64) error {
	if err := j.Drop(group); err != nil { // first: see Group.restore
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
	o.Journal.KeepReserve() // for acknowledgements, purges and trims
	g.member = &member{log: g.log, store: o.Store, room: o.Room, logger: o.Logger, state: state}
	g.member.lag = raftlag.New(raftlag.Options{Node: o.Node, Store: g.log, Budget: o.Unsynced, Sole: true})
	g.member.reads.wake = make(chan struct{}, 1)
	g.member.reopen = sync.OnceFunc(func() { o.OnReopen(g) })
	g.member.pressure.tooLong = func() bool { return g.log.Span() >= spanPressed*o.KeepLog/4 }
	snapshots.member, snapshots.cutAt, g.snapshots = g.member, g.cutAt, snapshots
	snapshots.packs, snapshots.window = o.PacksTransfers, g.transferWindow
	if err := g.member.sweep(o.Stored); err != nil {
		return err
	}
	if o.Streams {
		if g.member.streams, err = openStreamStore(g); err != nil {
			return err
		}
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
		Absent: o.Absent, Verified: g.intact, Logger: o.Logger.With("group", o.ID)})
	if err != nil {
		return err
	}
	if g.fork, err = g.newGuard(); err != nil {
		return err
	}
	g.log.SkipCommands(state.index + 1)
	if packing, ok := o.Transport.(packingTransport); ok && !o.Streams {
		packing.SetBodyFinder(g.newFinder)
	}
	g.transport = newTransport(o.Transport, g.unfit, g.admit, g.member.lag, g.full, o.Budget)
	g.transport.fork = g.fork
	if !o.Streams { // whose readers may wait at any member
		g.transport.followers = &followers{members: g.transport.Members, ownSync: g.member.lag.SyncTime, failed: g.full}
	}
	config.PreVoteDisabled = !g.transport.CanPreVote()
	g.raft, err = raftread.New(config, g.member, &raftLog{g.member.lag, snapshots}, g.fence.Stable(), snapshots, g.transport)
	g.fork.Start(g.raft)
	if err != nil {
		return errors.Join(err, g.transport.Close())
	}
	g.transport.Start(g.raft)
	g.member.lag.Start(g.raft)
	g.pulse = raftpulse.New(g.raft)
	damaged := g.yieldSoon
	g.member.damaged.Store(&damaged)
	return nil
}

// blank reports whether the member has neither a log entry nor a snapshot.
func (g *Group) blank() bool {
	last, _ := g.log.LastIndex()
	return last == 0 && g.snapshots.end.Load() == nil
}

// bootstrap writes the first entry of a new group, which lists its members.
func (g *Group) bootstrap(config *raft.Config, snapshots raft.SnapshotStore) error {
	// A crash during an earlier attempt leaves term 1 and no log. The member has acknowledged
	// nothing then, so it can start over.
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

// current returns the leader log, or nil if this node does not lead.
func (g *Group) current() *LeaderLog {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leaderLog
}

// Queues returns the ids of the queues that have data in the group. The caller must drop those that
// no longer exist; see [LeaderLog.DropQueue].
func (g *Group) Queues() []uint64 {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	return slices.Collect(maps.Keys(g.member.state.queues))
}

// State returns this member's copy of a queue's named state value, or "" if there is none.
func (g *Group) State(queue, name uint64) string {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	if q := g.member.state.queues[queue]; q != nil {
		return q.states.Get(name)
	}
	return ""
}

// StateSize returns the number and bytes of a queue's state values, which this member has in memory.
func (g *Group) StateSize(queue uint64) (count int, bytes int64) {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	if q := g.member.state.queues[queue]; q != nil {
		return q.states.Len(), q.stateBytes
	}
	return 0, 0
}

// Close shuts the member down and leaves the journal open. On a leader without a majority it blocks
// until the leader's lease expires.
func (g *Group) Close() error {
	g.close.Do(func() {
		close(g.stop)
		g.member.closing.Store(true)
		g.mu.Lock()
		g.closing = true
		old := g.leaderLog
		g.mu.Unlock()
		g.swapLeaderLog(old, nil)
		damaged := g.member.damagedEntry.Load()
		refetch := damaged > 0 && g.copyElsewhere()
		var err error
		if g.raft.State() != raft.Leader {
			// Abort any incoming snapshot transfer. Raft would wait for it and then discard it.
			err = g.transport.Close()
		}
		// At shutdown Raft never resolves the futures of entries that it has just passed to the
		// state machine. So wait for all futures first.
		g.background.Wait()
		ended := g.raft.Shutdown()
		// Raft closes the transport only after its senders end, and they may be waiting for a hung
		// member.
		g.closed = errors.Join(err, g.transport.Close(), ended.Error())
		g.member.lag.Close() // the log may be opened again; the journal reports a failure
		if g.opts.Streams {
			g.member.streams.answering.Wait()
		}
		if refetch {
			g.closed = errors.Join(g.closed, g.dropEntriesFrom(damaged))
		}
	})
	return g.closed
}

// announce makes r the current leader log and calls OnLead.
func (g *Group) announce(r *LeaderLog) {
	if g.swapLeaderLog(nil, r) && g.opts.OnLead != nil {
		g.opts.OnLead(r)
	}
}

// swapLeaderLog replaces old with next if old is current, and reports whether it did. It always
// ends old, and ends next if the swap fails. Either may be nil.
func (g *Group) swapLeaderLog(old, next *LeaderLog) bool {
	g.mu.Lock()
	ok := g.leaderLog == old && (next == nil || !g.closing)
	if ok {
		g.leaderLog = next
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

// stepDown ends the epoch of r after an entry failed. If this node is still Raft's leader, it
// starts another epoch.
func (g *Group) stepDown(r *LeaderLog) {
	g.swapLeaderLog(r, nil)
	tasks.Signal(g.ended)
}

// leadPause is the delay between two attempts to start an epoch.
const leadPause = 50 * time.Millisecond

// lead starts an epoch whenever this node is Raft's leader and has no leader log.
func (g *Group) lead() {
	leader := false
	var again <-chan time.Time
	for {
		if tasks.Closed(g.stop) {
			return
		}
		select {
		case leader = <-g.leads:
			g.swapLeaderLog(g.current(), nil)
		case <-g.ended:
		case <-again:
		case <-g.stop:
			return
		}
		again = nil
		if leader && g.current() == nil && g.member.halted.get() == nil && !g.begin() {
			again = time.After(leadPause)
		}
	}
}

// begin starts an epoch by committing and applying an empty entry. It reports whether it succeeded.
func (g *Group) begin() bool {
	r := newLeaderLog(g, g.raft.CurrentTerm())
	var e encoder
	e.begin(header{term: r.term, time: g.opts.Now()})
	future := g.raft.Apply(e.buf, 0)
	early := planted.On(planted.ServeEarly)
	if early {
		g.announce(r)
	}
	if future.Error() != nil || future.Response() != true {
		g.swapLeaderLog(r, nil)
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

// push keeps a lagging follower supplied. Raft sends one batch per wake-up, and then sleeps until
// the next entry or CommitTimeout. So after a full batch push appends a no-op, which members ignore
// because its term is 0. The proposer cannot do this: it may be waiting for that follower.
func (g *Group) push() {
	var e encoder
	e.begin(header{})
	for tasks.Await(g.full, g.stop) {
		_ = g.raft.Apply(e.buf, time.Second) // harmless if this node no longer leads
	}
}
