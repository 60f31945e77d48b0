package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
)

// A commit needs only a majority. In a steady flow of small entries, a leader sends each at once to
// just enough followers. The others are spares: they get several entries in one request, which
// takes them one write and one sync. To Raft a spare looks like a follower on a slower network, so
// no guarantee depends on this file. If a needed follower or the leader's disk stalls, commits wait
// for up to spareDelay, and then a spare takes its place.

const (
	// spareDelay and spareBytes bound what is held back from a spare.
	spareDelay = 25 * time.Millisecond
	spareBytes = 256 << 10
	// steadyRun is the number of requests in quick succession that makes a flow steady.
	steadyRun = 32
)

// timedPipeline is a pipeline that knows how quick its follower is. Only such can be a spare.
type timedPipeline interface {
	raft.AppendPipeline
	RoundTrip() time.Duration
}

// followers chooses the spares among a leader's open pipelines.
type followers struct {
	members func() []raft.Server
	ownSync func() time.Duration // how long the leader's own disk takes
	failed  chan struct{}        // signalled to make Raft send again, and thus learn of an error

	mu     sync.Mutex
	needed []*follower // get each entry at once
}

// follower is a pipeline that may hold requests back and merge them.
type follower struct {
	timedPipeline
	id  raft.ServerID
	all *followers

	mu    tasks.Mutex // held while sending; taken before followers.mu
	held  *raft.AppendEntriesRequest
	bytes int         // of the entries in held
	timer *time.Timer // sends held
	last  time.Time   // of the previous request
	run   int         // rises with each request that follows within spareDelay, and else falls
	err   error       // final
}

// pace returns the pipeline through which to use p. s may be nil.
func (s *followers) pace(id raft.ServerID, p raft.AppendPipeline) raft.AppendPipeline {
	if timed, ok := p.(timedPipeline); ok && s != nil {
		return &follower{timedPipeline: timed, id: id, all: s}
	}
	return p
}

// isSpare decides whether commits can do without f, which holds nothing back now.
func (s *followers) isSpare(f *follower) bool {
	members := s.members()
	votes := func(f *follower) bool {
		return slices.ContainsFunc(members, func(m raft.Server) bool { return m.ID == f.id && m.Suffrage == raft.Voter })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.needed = slices.DeleteFunc(s.needed, func(n *follower) bool { return n == f || !votes(n) })
	if !votes(f) {
		return false // it is catching up
	}
	if len(s.needed) < voters(members)/2 {
		s.needed = append(s.needed, f)
		return false
	}
	i := slices.IndexFunc(s.needed, f.replaces)
	if i >= 0 {
		s.needed[i] = f
	}
	if s.ownSync() > 2*f.RoundTrip() {
		return false // it stands in for the leader's disk
	}
	// The lowest id is never a spare, however slow. That member campaigns first in a failover, and
	// needs all entries to be elected.
	return i < 0 && slices.ContainsFunc(s.needed, func(n *follower) bool { return n.id < f.id })
}

// replaces reports whether f should be needed instead of other. Unless one is clearly quicker, the
// lower id wins.
func (f *follower) replaces(other *follower) bool {
	if f.id < other.id {
		return f.RoundTrip() <= other.RoundTrip()*5/4
	}
	return f.RoundTrip()*3/2 < other.RoundTrip()
}

// AppendEntries implements raft.AppendPipeline. It returns no future: Raft uses only those of
// Consumer, each of which names the request that it answers.
func (f *follower) AppendEntries(m *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held != nil && !continues(f.held, m) {
		f.send(new(raft.AppendEntriesResponse))
	}
	// Raft sends a request without entries when it waits for this follower, as in a transfer.
	mayWait := f.steady() && len(m.Entries) > 0 && f.err == nil
	for _, e := range m.Entries {
		f.bytes += len(e.Data)
		mayWait = mayWait && e.Type == raft.LogCommand && f.bytes < spareBytes
	}
	if f.held != nil {
		f.held.Entries, f.held.LeaderCommitIndex = append(f.held.Entries, m.Entries...), m.LeaderCommitIndex
	} else if f.held, mayWait = m, mayWait && f.all.isSpare(f); mayWait {
		f.hold()
	}
	if !mayWait || len(f.held.Entries) >= maxSent {
		f.send(response)
	}
	return nil, f.err
}

// continues reports whether next can be merged into m, which has entries.
func continues(m, next *raft.AppendEntriesRequest) bool {
	last := m.Entries[len(m.Entries)-1]
	return next.Term == m.Term && next.PrevLogEntry == last.Index && next.PrevLogTerm == last.Term
}

// steady counts a request, and reports whether another is likely to follow within spareDelay.
func (f *follower) steady() bool {
	now := time.Now()
	missed := int(min(now.Sub(f.last)/spareDelay, steadyRun))
	f.last, f.run = now, max(min(f.run+1, 2*steadyRun)-2*missed, 0)
	return f.run >= steadyRun
}

// hold replaces held with a copy that may grow, and starts the timer.
func (f *follower) hold() {
	f.held = new(*f.held)
	f.held.Entries = append(make([]*raft.Log, 0, maxSent), f.held.Entries...)
	if f.timer == nil {
		f.timer = time.AfterFunc(spareDelay, f.expire)
	} else {
		f.timer.Reset(spareDelay)
	}
}

func (f *follower) expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held == nil {
		return
	}
	if f.send(new(raft.AppendEntriesResponse)); f.err != nil {
		tasks.Signal(f.all.failed)
	}
}

// send sends held, or drops it after an error. Raft resends what was not acknowledged.
func (f *follower) send(response *raft.AppendEntriesResponse) {
	if f.timer != nil {
		f.timer.Stop()
	}
	if f.err == nil {
		_, f.err = f.timedPipeline.AppendEntries(f.held, response)
	}
	f.held, f.bytes = nil, 0
}

// Close implements raft.AppendPipeline.
func (f *follower) Close() error {
	err := f.timedPipeline.Close() // first, because expire may be sending
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = raft.ErrPipelineShutdown
	f.send(nil)
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.all.needed = slices.DeleteFunc(f.all.needed, func(n *follower) bool { return n == f })
	return err
}
