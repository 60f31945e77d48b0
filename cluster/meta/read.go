package meta

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// readTimeout bounds one read-index request, so that a lost one does not block the next.
const readTimeout = 2 * time.Second

// reads batches ReadIndex calls: all that arrive while a request is in flight share the next one.
type reads struct {
	mu      sync.Mutex
	running bool
	closed  bool
	next    *readRound // starts when the present one is done
}

// readRound is one read-index request. Its fields are set before done is closed.
type readRound struct {
	done        chan struct{}
	index, term uint64
	retry       bool
	err         error
}

// join returns the round that starts next: only one that has not started yet covers what happened
// before the call.
func (rs *reads) join(g *Group) *readRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		r := &readRound{done: make(chan struct{}), err: ErrShutdown}
		close(r.done)
		return r
	}
	if rs.next == nil {
		rs.next = &readRound{done: make(chan struct{})}
	}
	if !rs.running {
		rs.running = true
		g.background.Go(func() { rs.run(g) })
	}
	return rs.next
}

// close prevents further rounds.
func (rs *reads) close() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.closed = true
}

func (rs *reads) run(g *Group) {
	for {
		rs.mu.Lock()
		r := rs.next
		rs.next = nil
		if r == nil {
			rs.running = false
		}
		rs.mu.Unlock()
		if r == nil {
			return
		}
		ctx, cancel := context.WithTimeout(g.ctx, readTimeout)
		var m *metav1.ForwardResponse
		m, r.retry, r.err = g.askLeader(ctx, &metav1.ForwardRequest{Kind: &metav1.ForwardRequest_Read{Read: &metav1.ForwardRead{}}})
		if r.err != nil && (ctx.Err() != nil || errors.Is(r.err, ErrTimeout)) {
			r.retry = true // a read is always safe to retry
		}
		cancel()
		r.index, r.term = m.GetIndex(), m.GetTerm()
		close(r.done)
	}
}

// ReadIndex waits until this node has applied every change that any member had applied before the
// call. It writes nothing, and costs one round trip to the leader, which concurrent callers share.
// Errors: ErrTimeout (with ErrNoLeader if there was no leader), ErrNotLeader without
// Options.Forward, ErrIncompatible, ErrShutdown.
func (g *Group) ReadIndex(ctx context.Context) error {
	for backoff := (tasks.Backoff{First: minPause, Last: maxPause}); ; {
		changed := g.leaders.current().changed
		select {
		case <-g.stop:
			return ErrShutdown
		case <-g.Stopped():
			return g.Failure()
		default:
		}
		r := g.reads.join(g)
		select {
		case <-r.done:
		case <-ctx.Done():
			return fmt.Errorf("%w: the leader does not answer: %w", ErrTimeout, context.Cause(ctx))
		case <-g.stop:
			return ErrShutdown
		}
		if r.err == nil {
			return g.await(ctx, r.index, r.term)
		}
		if err := g.retryAfter(ctx, changed, backoff.Next(), r.retry, r.err); err != nil {
			return err
		}
	}
}

// leaderIndex returns the index and term of the last command that a read that starts now must see.
// Only the leader knows it.
func (g *Group) leaderIndex(ctx context.Context) (index, term uint64, err error) {
	t := g.term.Load()
	if t == nil {
		return 0, 0, ErrNotLeader
	}
	// Anything that another member has applied is within this leader's commit index, though perhaps
	// not applied here yet: the member learned of it from this leader or from a predecessor. If
	// this node still leads afterwards, no newer leader has committed anything.
	last, err := g.lastCommitted()
	if err == nil {
		err = g.await(ctx, last, 0)
	}
	if err != nil {
		return 0, 0, err
	}
	s := g.State()
	if err := g.verifyLeader(ctx); err != nil {
		return 0, 0, err
	}
	if g.raft.CurrentTerm() != t.term {
		return 0, 0, ErrNotLeader
	}
	return s.index, s.term, nil
}

// verifyLeader returns nil if a majority still follows this node. Raft's VerifyLeader also counts
// responses to earlier requests, which a suspended process may read after another leader was
// elected. So only responses to requests sent after the call count here.
func (g *Group) verifyLeader(ctx context.Context) error {
	for now, try := g.commits.nextRequest(), 0; ; try++ {
		if err := g.awaitFuture(ctx, func() raft.Future { return g.raft.VerifyLeader() }); err != nil {
			return err
		}
		voters := g.Voters()
		if 1+g.commits.followedSince(now, voters) > len(voters)/2 { // 1 for this node
			return nil
		}
		// One old answer is normal. The pause only keeps a change of members from causing a busy
		// loop.
		if try > 1 && !tasks.Sleep(ctx, minPause) {
			return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
		}
	}
}

// lastCommitted returns the index of the last committed command, or 0 if it is already applied. The
// scan is short: it covers only the entries being applied and Raft's internal entries.
func (g *Group) lastCommitted() (uint64, error) {
	applied := g.State().Index()
	for index := g.raft.CommitIndex(); index > applied; index-- {
		var entry raft.Log
		switch err := g.log.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound): // compacted
			return 0, nil
		case err != nil:
			return 0, fmt.Errorf("metadata log entry %d: %w", index, err)
		case entry.Type == raft.LogCommand:
			return index, nil
		}
	}
	return 0, nil
}

// Progress returns this member's Raft term and the indexes of the last entry that is stored, known
// to be committed, applied, and removed by compaction.
func (g *Group) Progress() (term, last, committed, applied, cut uint64) {
	return g.raft.CurrentTerm(), g.raft.LastIndex(), g.raft.CommitIndex(), g.raft.AppliedIndex(), g.db.cut()
}
