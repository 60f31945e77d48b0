package meta

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/raftpulse"
	"github.com/brokerd/brokerd/internal/raftread"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Group is this node's member of the metadata group. All methods are safe for concurrent use.
type Group struct {
	opts    Options
	fsm     *fsm
	raft    *raft.Raft
	pulse   *raftpulse.Pulse
	db      *logStore
	log     *raftlag.Log // db, and the entries that wait for it
	commits *commitNotifier

	snapshots *snapshotStore
	fence     *raftfence.Fence
	fork      *raftfork.Guard
	damage    atomic.Pointer[error] // see Damage
	damages   atomic.Int64
	latency   atomic.Int64 // see CommitLatency

	// ctx is cancelled to stop background work.
	ctx    context.Context
	cancel context.CancelFunc

	proposals  chan *proposal // to the collector
	batches    sync.WaitGroup // batches in flight; the collector waits for them
	leaders    leaders
	leads      chan bool // from Raft to watch: leadership gained and lost
	reads      reads
	distrusted chan struct{} // capacity 1: the fence was raised again
	review     chan struct{} // capacity 1: the members changed

	termMu sync.Mutex // serializes writes to term, so that no ended term is stored
	term   atomic.Pointer[leaderTerm]

	stop       chan struct{}  // closed by Shutdown: no more proposals, no more snapshots
	collected  chan struct{}  // closed when the collector is gone
	compacted  chan struct{}  // closed when the compactor is gone
	quit       chan struct{}  // closed when watch, the pulse and the fence must end
	background sync.WaitGroup // watch, the pulse, the fence, terms, reads
	gone       chan struct{}  // closed when Raft is shut down
	futures    futures
	shutdown   sync.Once
	closed     error // the result of Shutdown
}

// startTimeout bounds how long Open waits for a sole member to replay its log.
const startTimeout = time.Minute

// Open starts this node's member of the group. A sole member is the leader, has applied its whole
// log and holds the default vhost and user when Open returns; a member among others catches up
// afterwards. Errors: ErrDirInUse, ErrForeignDir, ErrDamaged, ErrIncompatible, ErrTimeout,
// ErrInvalidArgument, and those of the file system.
func Open(o Options) (*Group, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, errors.Join(fmt.Errorf("metadata directory: %w", err), raftpulse.CloseTransport(o.Transport))
	}
	db, snapshots, err := openFiles(o)
	if err != nil {
		return nil, errors.Join(err, raftpulse.CloseTransport(o.Transport))
	}
	log := newLog(o, db)
	guard, err := raftfence.New(raftfence.Options{Node: o.NodeID, Store: db, Transport: o.Transport,
		Peers: o.Peers, Flush: log.Flush, Logger: o.Logger.With("group", "meta")})
	if err != nil {
		return nil, errors.Join(err, db.Close(), raftpulse.CloseTransport(o.Transport))
	}
	ledger, err := openLedger(o.Dir, db)
	if err != nil {
		return nil, errors.Join(err, db.Close(), raftpulse.CloseTransport(o.Transport))
	}
	g := &Group{
		opts:       o,
		fsm:        newFSM(o.Logger, o.OnApply),
		db:         db,
		log:        log,
		snapshots:  snapshots,
		fence:      guard,
		proposals:  make(chan *proposal, maxBatchCommands),
		leads:      make(chan bool, 16),
		distrusted: make(chan struct{}, 1),
		review:     make(chan struct{}, 1),
		stop:       make(chan struct{}),
		collected:  make(chan struct{}),
		compacted:  make(chan struct{}),
		quit:       make(chan struct{}),
		gone:       make(chan struct{}),
	}
	if o.HistoryBytes > 0 {
		g.fsm.history.limit = min(o.HistoryBytes, defaultHistoryBytes)
	}
	g.fsm.version, g.fsm.onApplied, g.fsm.ledger = o.Version, o.OnApplied, ledger
	g.fsm.node, g.fsm.entries = o.NodeID, log
	g.fsm.awaitSync, snapshots.awaitSync = g.insistOnSync, g.awaitSync
	db.tail.allowed = g.fsm.barsOlder.Load
	g.fork = g.newGuard()
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.leaders.init()
	g.commits = newCommitNotifier(o.Transport, log, g.State, memberGuard{guard, g.fork, g.fsm, o.Witnesses})
	err = g.startRaft()
	g.fork.Start(g.raft)
	if err != nil {
		g.cancel()
		log.Close()
		return nil, errors.Join(err, g.commits.Close(), db.Close(), ledger.file.Close())
	}
	db.retrier.quit.Store(&g.quit)
	g.commits.start(g.raft)
	log.Start(g.raft)
	go g.collect()
	go g.compact()
	g.background.Go(g.watch)
	g.background.Go(g.runFence)
	g.background.Go(func() { g.pulse.Run(g.quit) })

	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if err := g.ready(ctx); err != nil {
		return nil, errors.Join(g.db.explain(err), g.Shutdown(context.Background()))
	}
	// The directory of a joining node stays unmarked until it receives metadata.
	if g.raft.LastIndex() > 0 {
		if err := markUsed(o.Dir); err != nil {
			return nil, errors.Join(fmt.Errorf("metadata directory: %w", err), g.Shutdown(context.Background()))
		}
	}
	return g, nil
}

// syncDirs syncs dir and its parent. It skips an unreadable parent, in which an operator must have
// created dir.
func syncDirs(dir string) error {
	for _, name := range []string{dir, filepath.Dir(dir)} {
		d, err := os.Open(name)
		if errors.Is(err, os.ErrPermission) && name != dir {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(durable.SyncOpenDir(d), d.Close()); err != nil {
			return err
		}
	}
	return nil
}

// startRaft bootstraps an empty directory if asked to, and starts the Raft library.
func (g *Group) startRaft() error {
	config := g.opts.raftConfig()
	config.NotifyCh = g.leads
	config.PreVoteDisabled = !g.commits.CanPreVote()
	if g.opts.Bootstrap && !g.fence.Raised() {
		if err := bootstrap(config, g.db, g.snapshots, g.commits, g.opts.Members); err != nil {
			return fmt.Errorf("bootstrap of the metadata group: %w", err)
		}
	}
	g.fsm.limits = compactionOn(g.opts.Machine)
	log := patientLog{notifyingLog{g.log, g.commits}, g}
	r, err := raftread.New(config, g.fsm, log, g.fence.Stable(), g.snapshots, g.commits)
	g.fsm.running.Store(err == nil)
	if err != nil {
		return fmt.Errorf("start of the metadata group: %w", errors.Join(g.db.explain(err), g.fsm.restoreErr))
	}
	g.raft, g.pulse = r, raftpulse.New(r)
	return nil
}

// bootstrap makes this node the sole member of a new group, or one of several, unless the directory
// has content.
func bootstrap(config *raft.Config, db *logStore, snapshots raft.SnapshotStore, transport raft.Transport, members []string) error {
	// A crash during an earlier bootstrap leaves a term and no log. Nothing was acknowledged then,
	// so start over.
	last, err := db.LastIndex()
	if err != nil {
		return err
	}
	list, err := snapshots.List()
	if err != nil {
		return err
	}
	if last > 0 || len(list) > 0 {
		return nil
	}
	term := []byte("CurrentTerm")
	if n, err := db.GetUint64(term); err == nil && n == 1 {
		if err := db.SetUint64(term, 0); err != nil {
			return err
		}
	}
	if len(members) == 0 {
		members = []string{string(config.LocalID)}
	}
	// Every member must come to the same list, whatever the order in which it was given.
	members = slices.Compact(slices.Sorted(slices.Values(members)))
	var first raft.Configuration
	for i, id := range members {
		s := raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id), Suffrage: raft.Voter}
		if i >= MaxVoters {
			s.Suffrage = raft.Nonvoter
		}
		first.Servers = append(first.Servers, s)
	}
	return raft.BootstrapCluster(config, db, db, snapshots, transport, first)
}

// ready waits until a sole member leads and has applied its log, and initializes a new group.
func (g *Group) ready(ctx context.Context) error {
	if g.fence.Raised() { // its log may hold an outdated configuration
		return nil
	}
	future := g.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return fmt.Errorf("configuration of the metadata group: %w", err)
	}
	servers := future.Configuration().Servers
	member := len(servers) == 0 // waiting to be added
	for _, s := range servers {
		member = member || s.ID == raft.ServerID(g.opts.NodeID)
	}
	if !member && g.opts.Joining {
		return nil
	}
	if !member {
		return fmt.Errorf("%w: %q is not among its members, the first of which is %q", ErrForeignDir, g.opts.NodeID, servers[0].ID)
	}
	if len(servers) != 1 {
		return nil
	}
	g.commits.elect() // it is the only voter, so there is no leader to wait for
	for g.term.Load() == nil {
		changed := g.leaders.current().changed
		if err := g.fsm.failure(); err != nil {
			return err
		}
		if g.term.Load() != nil {
			break
		}
		select {
		case <-changed:
		case <-time.After(minPause):
		case <-ctx.Done():
			return fmt.Errorf("%w: no leadership: %w", ErrTimeout, context.Cause(ctx))
		}
	}
	return nil
}

// initialize creates the first vhost and user, and the cluster id, if they are missing. Only the
// leader calls it.
func (g *Group) initialize() error {
	o, s := &g.opts, g.State()
	cluster := ""
	if o.Version >= 2 && s.ClusterID() == "" {
		cluster = newClusterID()
	}
	if s.Initialized() {
		// If a node is too old for a cluster id, the first leader after its upgrade sets one.
		if cluster == "" || s.Require(versionOf(EnsureClusterID{})) != nil {
			return nil
		}
		return g.proposeAlone(EnsureClusterID{cluster})
	}
	hash, algorithm, err := HashPasswordAs(o.DefaultPassword, o.PasswordHash)
	if err != nil {
		return fmt.Errorf("default user: %w", err)
	}
	r := o.DefaultRights
	if r == nil {
		r = &Rights{[]string{"administrator"}, ".*", ".*", ".*"}
	}
	return g.proposeAlone(Initialize{
		ClusterID:  cluster,
		VHost:      VHost{Name: o.DefaultVHost, Description: "Default virtual host"},
		User:       User{Name: o.DefaultUser, PasswordHash: hash, HashAlgorithm: algorithm, Tags: r.Tags},
		Permission: Permission{User: o.DefaultUser, VHost: o.DefaultVHost, Configure: r.Configure, Write: r.Write, Read: r.Read},
	})
}

// newClusterID returns 128 random bits.
func newClusterID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// State returns the latest state that this node has applied. It never blocks.
func (g *Group) State() *State { return g.fsm.state.Load() }

// IsLeader reports whether this node considers itself the leader, and has applied all entries of
// earlier leaders.
func (g *Group) IsLeader() bool { return g.term.Load() != nil }

// Leader returns the node id of the leader as far as this node knows, empty for none.
func (g *Group) Leader() string {
	_, id := g.raft.LeaderWithID()
	return string(id)
}

// Barrier returns once this node, which must be the leader, has applied everything that was
// committed before the call. Errors: ErrNotLeader, ErrLeadershipLost, ErrTimeout, ErrShutdown.
func (g *Group) Barrier(ctx context.Context) error {
	return g.awaitFuture(ctx, func() raft.Future { return g.raft.Barrier(proposeTimeout) })
}

// transferTimeout is how long a leader that is shut down tries to find a successor.
const transferTimeout = 2 * time.Second

// answerTimeout bounds how long Shutdown waits for Raft's futures. They resolve at the latest when
// a partitioned leader's lease expires.
const answerTimeout = 5 * time.Second

// Shutdown stops the member gracefully. Proposals in flight complete, and later ones fail with
// ErrShutdown. A leader first tries for 2 s to transfer leadership. If ctx ends first, Shutdown
// aborts the rest and returns ErrTimeout. Acknowledged changes are never lost. Later calls return
// the first call's result.
func (g *Group) Shutdown(ctx context.Context) error {
	g.shutdown.Do(func() {
		close(g.stop)
		g.reads.close()
		var late error
		for _, c := range []chan struct{}{g.collected, g.compacted} {
			if !tasks.Await(c, ctx.Done()) {
				late = fmt.Errorf("%w: shutdown: %w", ErrTimeout, context.Cause(ctx))
			}
		}
		if g.term.Load() != nil && g.opts.Forward != nil && len(g.Voters()) > 1 {
			bounded, cancel := context.WithTimeout(ctx, transferTimeout)
			if err := g.handOver(bounded, ""); err != nil {
				g.opts.Logger.Debug("the other members must elect a metadata leader by themselves", "err", err)
			}
			cancel()
		}
		close(g.quit)
		g.cancel()
		g.leaders.end()
		within(ctx, answerTimeout, &g.background)
		g.futures.close()
		within(ctx, answerTimeout, &g.futures.open)
		ended := g.raft.Shutdown()
		err := errors.Join(g.commits.Close(), ended.Error()) // in this order: Raft's senders may wait for the answer of a member that hangs
		close(g.gone)
		<-g.collected
		<-g.compacted
		g.background.Wait()
		g.log.Close()
		g.closed = errors.Join(late, err, g.db.Close(), g.fsm.ledger.file.Close())
	})
	return g.closed
}

// compact takes a snapshot whenever the state machine asks for one; Raft then drops the log before
// it. One that fails, as on a full disk, is tried again. It also scrubs the files, and marks the
// directory as used once something is in it.
func (g *Group) compact() {
	defer close(g.compacted)
	backoff := tasks.Backoff{First: snapshotPause, Last: maxSnapshotPause}
	var again <-chan time.Time
	scrub, filled := g.scrubDue(), g.fsm.filled
	for {
		select {
		case <-g.db.suspect:
			if g.damage.Load() == nil {
				scrub = time.After(0)
			}
			continue
		case <-scrub:
			g.scrub()
			scrub, filled = g.scrubDue(), g.fsm.filled
			continue
		case <-filled:
			if err := markUsed(g.opts.Dir); err != nil {
				g.opts.Logger.Warn("metadata directory", "err", err)
			} else {
				filled = nil
			}
			continue
		case <-g.fsm.compact:
		case <-again:
		case <-g.stop:
			return
		}
		again = nil
		bars := g.State().MayStore(FeatureLogTail) // the snapshot has this state or a later one
		err := g.raft.Snapshot().Error()
		if err == nil && bars {
			g.fsm.barsOlder.Store(true)
		}
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			backoff.Reset()
			continue
		}
		pause := backoff.Next()
		g.opts.Logger.Warn("metadata snapshot failed, will be tried again", "err", err, "pause", pause)
		again = time.After(pause)
	}
}

// snapshotPause is the time between a snapshot that has failed and the next attempt; it doubles
// each time.
const (
	snapshotPause    = time.Second
	maxSnapshotPause = time.Minute
)
