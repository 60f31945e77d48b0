package meta

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
)

// leader is this node's view of who leads. It is immutable, and replaced on every change.
type leader struct {
	id      string          // "" for none
	ctx     context.Context // cancelled when the view is replaced
	cancel  context.CancelCauseFunc
	changed chan struct{} // closed when the view is replaced
}

var errLeaderChanged = errors.New("the leader of the metadata group changed")

// answerGrace is how long a former leader may take to answer requests in flight. After a graceful
// transfer it answers immediately.
const answerGrace = time.Second

// answerContext returns a context for a request to the leader that must not be repeated if its
// answer is lost. It ends a while after l.ctx, and with the returned function.
func (l *leader) answerContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.Background())
	stop := context.AfterFunc(l.ctx, func() {
		if errors.Is(context.Cause(l.ctx), errLeaderChanged) {
			tasks.Sleep(ctx, answerGrace)
		}
		cancel(context.Cause(l.ctx))
	})
	return ctx, func() { stop(); cancel(nil) }
}

// leaders tracks the leader that Raft reports.
type leaders struct {
	mu  sync.Mutex // held while now is replaced
	now atomic.Pointer[leader]
}

func (ls *leaders) current() *leader { return ls.now.Load() }

func (ls *leaders) init() {
	ls.now.Store(newLeader(""))
}

func newLeader(id string) *leader {
	l := &leader{id: id, changed: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	return l
}

// refresh updates the view from Raft and returns it.
func (ls *leaders) refresh(r *raft.Raft) *leader {
	_, id := r.LeaderWithID()
	if l := ls.now.Load(); l.id == string(id) {
		return l
	}
	return ls.replace(func(old *leader) bool { return old.id != string(id) }, string(id))
}

// renew wakes all waiters although the leader is unchanged: it is this node, which has just become
// ready.
func (ls *leaders) renew(id string) { ls.replace(func(*leader) bool { return true }, id) }

func (ls *leaders) replace(due func(old *leader) bool, id string) *leader {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	old := ls.now.Load()
	if !due(old) {
		return old
	}
	l := newLeader(id)
	ls.now.Store(l)
	old.cancel(errLeaderChanged)
	close(old.changed)
	return l
}

func (ls *leaders) end() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.now.Load().cancel(ErrShutdown)
}

// leaderTerm is a period in which this node leads. It is stored in Group.term once the node has
// applied all entries of earlier leaders.
type leaderTerm struct {
	term   uint64
	ctx    context.Context // cancelled when leadership is lost
	cancel context.CancelFunc
	done   chan struct{} // closed when its goroutine is gone

	resigned atomic.Bool // see Group.resign
}

// watch receives Raft's leadership notifications. It must not block on anything else, because Raft
// waits for it.
func (g *Group) watch() {
	observations := make(chan raft.Observation, 16) // the next refresh makes up for dropped ones
	observer := raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	g.raft.RegisterObserver(observer)
	defer g.raft.DeregisterObserver(observer)
	var t *leaderTerm
	for {
		select {
		case leads := <-g.leads:
			if t != nil {
				g.endTerm(t)
			}
			if leads {
				t = g.beginTerm(t)
			}
			g.leaders.refresh(g.raft)
		case <-observations:
			g.leaders.refresh(g.raft)
		case <-g.quit:
			if t != nil {
				g.endTerm(t)
			}
			return
		}
	}
}

func (g *Group) beginTerm(last *leaderTerm) *leaderTerm {
	t := &leaderTerm{done: make(chan struct{})}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	g.background.Go(func() {
		defer close(t.done)
		if last != nil {
			<-last.done
		}
		g.lead(t)
	})
	return t
}

func (g *Group) endTerm(t *leaderTerm) {
	g.termMu.Lock()
	t.cancel()
	g.term.CompareAndSwap(t, nil)
	g.termMu.Unlock()
}

// lead performs the leader's duties until t ends.
func (g *Group) lead(t *leaderTerm) {
	if !g.takeOver(t) || !g.setUp(t) {
		return
	}
	g.termMu.Lock()
	if t.ctx.Err() == nil {
		g.term.Store(t)
	}
	g.termMu.Unlock()
	g.leaders.renew(g.opts.NodeID)
	g.reconcile(t)
}

// takeOver waits until this node has applied all entries of earlier leaders. It returns false if t
// ends first.
func (g *Group) takeOver(t *leaderTerm) bool {
	for backoff := (tasks.Backoff{First: minPause, Last: maxPause}); ; {
		// A barrier succeeds only on a leader, so this node leads the term if that did not change
		// meanwhile.
		t.term = g.raft.CurrentTerm()
		err := g.Barrier(context.Background())
		if err == nil && t.term == g.raft.CurrentTerm() && g.fsm.failure() == nil {
			return true
		}
		if g.fsm.failure() != nil {
			// This node stopped applying, so it must not lead if another one can.
			backoff = tasks.Backoff{First: maxPause, Last: maxPause}
			if err := g.handOver(t.ctx, ""); err != nil && t.ctx.Err() == nil {
				g.opts.Logger.Warn("a node that cannot apply metadata leads the group", "err", err)
			}
		}
		if !backoff.Wait(t.ctx) {
			return false
		}
	}
}

// setUp initializes a new group before clients can propose anything. It returns false if t ends
// first.
func (g *Group) setUp(t *leaderTerm) bool {
	for backoff := (tasks.Backoff{First: minPause, Last: time.Second}); ; {
		err := g.initialize()
		if err == nil {
			return true
		}
		if !backoff.Wait(t.ctx) {
			return false
		}
		g.opts.Logger.Warn("metadata group is not set up yet", "err", err)
	}
}
