package replica

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/journal"
)

// compactEvery is how often compact checks the length of the log.
const compactEvery = time.Second

// compact takes a snapshot when the log reaches twice what is retained, pins spanCut of the
// journal, or is to give space back. Raft then deletes the oldest entries.
func (g *Group) compact() {
	tick := clock.NewTicker(min(compactEvery, g.opts.Timeout/4))
	defer tick.Stop()
	defer g.log.Reserve(0)
	var ages logAges
	for tried := int64(0); ; {
		if !tasks.Await(tick.C(), g.stop) {
			return
		}
		g.pauses.running() // a long snapshot counts as a pause, which costs an entry
		g.log.Reserve(g.member.settlementBytes())
		if g.opts.Streams {
			g.snapshots.kept.Store(g.member.streams.retention())
		}
		kept := g.snapshots.kept.Load()
		releases := g.release(&ages)
		aged := g.releaseSpent(&ages) || g.releaseOld(&ages)
		due := releases || aged || g.log.Bytes() >= 2*kept || g.log.Span() >= spanCut*g.opts.KeepLog/4
		if !g.scrubber.resave.Swap(false) && (!due || g.waitsForRoom()) {
			continue
		}
		err := g.raft.Snapshot().Error()
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			if r := g.current(); r != nil {
				r.ProposeNoop() // lets all members of an idle group take a snapshot
			}
			err = g.cutAgain()
		}
		if err != nil && !errors.Is(err, raft.ErrRaftShutdown) && !g.member.closing.Load() && g.member.halted.get() == nil {
			g.opts.Logger.Warn("the log of a group of replicated queues could not be cut, trying again", "group", g.opts.ID, "error", err)
		}
		if kept == 0 || releases {
			g.opts.Journal.Shrink()
		}
		tried = g.relocateLog(tried, releases)
	}
}

// moveShare bounds the write amplification of relocateLog: a log is rewritten only after the
// journal has grown by this multiple of its size.
const moveShare = 4

// relocateLog rewrites a stalled log at the end of the journal. A group without a majority cannot
// compact its unapplied entries, which would pin everything that other groups write later. tried
// and the result are the log's span after the last attempt, so that failed attempts are no more
// frequent than successful ones. With early, a log without a leader need not pin spanCut.
func (g *Group) relocateLog(tried int64, early bool) int64 {
	tolerated, bytes := spanCut*g.opts.KeepLog/4, g.log.Bytes()
	if early && g.Leader() == "" {
		tolerated = min(tolerated, moveShare*g.opts.Journal.Bytes()) // or stalled logs would displace each other
	}
	if span := g.log.Span(); span < max(tolerated, tried)+moveShare*bytes || moveShare*bytes > g.opts.Room() {
		return min(tried, span)
	}
	if err := g.log.Move(g.stop); err != nil && !errors.Is(err, journal.ErrNotMoved) {
		g.opts.Logger.Warn("the log of a group of replicated queues could not be written again", "group", g.opts.ID, "error", err)
	}
	return g.log.Span()
}

// cutAgain retakes the last snapshot to shorten the log. Raft refuses to take one until this node
// has applied an entry since startup, which may never happen in a group that is idle or has no
// majority.
func (g *Group) cutAgain() error {
	s := g.snapshots
	s.mu.Lock()
	there, last := s.name != "", s.last
	s.mu.Unlock()
	first, err := g.log.FirstIndex()
	if err != nil || !there || first == 0 || first > last.Index { // later entries are unapplied
		return err
	}
	taken, err := g.member.Snapshot()
	if err != nil || taken.(*fsmSnapshot).state.index != last.Index {
		return err
	}
	if err := taken.Persist(&sink{to: s, meta: last}); err != nil {
		return err
	}
	return g.log.DeleteRange(first, last.Index)
}
