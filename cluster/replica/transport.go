package replica

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftpulse"
)

// transport wraps a member's Raft transport:
//
//   - It caps the commit index in outgoing requests; see bounded.
//   - It sends neither entries nor vote requests while the member is unfit to lead. Its heartbeats
//     would keep the others from electing a working leader.
//   - It filters incoming messages through admit, and lets Group.inject add local ones.
//   - It signals when a follower is sent a full batch; see Group.push.
type transport struct {
	raft.Transport
	unfit   func() error
	admit   func(*raft.RPC) bool
	durable func() uint64 // see sendAhead
	full    chan struct{} // capacity 1
	heard   chan raft.RPC
	stop    chan struct{}
	ended   chan struct{}
	close   *sync.Once
	member  *atomic.Pointer[raft.Raft] // nil until start
}

// Consumer implements raft.Transport.
func (t transport) Consumer() <-chan raft.RPC { return t.heard }

// SetHeartbeatHandler implements raft.Transport.
func (t transport) SetHeartbeatHandler(fastPath func(raft.RPC)) {
	guarded := raftpulse.Guard(fastPath, t.member, t.heard, t.stop)
	t.Transport.SetHeartbeatHandler(func(m raft.RPC) {
		if t.admit(&m) {
			guarded(m)
		}
	})
}

// start sets the Raft instance that uses the transport.
func (t transport) start(r *raft.Raft) { t.member.Store(r) }

func (t transport) leads() bool {
	r := t.member.Load()
	return r != nil && r.State() == raft.Leader
}

func (t transport) pass() {
	defer close(t.ended)
	for {
		select {
		case m := <-t.Transport.Consumer():
			if !t.admit(&m) {
				continue
			}
			select {
			case t.heard <- m:
			case <-t.stop:
				return
			}
		case <-t.stop:
			return
		}
	}
}

// RequestVote implements raft.Transport.
func (t transport) RequestVote(id raft.ServerID, to raft.ServerAddress, m *raft.RequestVoteRequest, answer *raft.RequestVoteResponse) error {
	if err := t.unfit(); err != nil {
		return err
	}
	return t.Transport.RequestVote(id, to, m, answer)
}

func (t transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	if err := t.unfit(); err != nil {
		return err
	}
	return t.Transport.AppendEntries(id, to, bounded(m, t.durable()), answer)
}

func (t transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return pipeline{p, t.unfit, t.durable, t.full}, nil
}

// Close implements raft.WithClose.
func (t transport) Close() error {
	t.close.Do(func() { close(t.stop) })
	<-t.ended
	if c, ok := t.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// votingTransport is a transport that supports pre-votes.
type votingTransport struct {
	transport
	raft.WithPreVote
}

// RequestPreVote implements raft.WithPreVote.
func (t votingTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, m *raft.RequestPreVoteRequest, answer *raft.RequestPreVoteResponse) error {
	if err := t.unfit(); err != nil {
		return err
	}
	return t.WithPreVote.RequestPreVote(id, to, m, answer)
}

// newTransport wraps a transport and starts forwarding its incoming messages.
func newTransport(of raft.Transport, unfit func() error, admit func(*raft.RPC) bool, durable func() uint64, full chan struct{}) (raft.Transport, chan<- raft.RPC) {
	t := transport{of, unfit, admit, durable, full, make(chan raft.RPC), make(chan struct{}), make(chan struct{}), new(sync.Once), new(atomic.Pointer[raft.Raft])}
	go t.pass()
	if v, ok := of.(raft.WithPreVote); ok {
		return votingTransport{t, v}, t.heard
	}
	return t, t.heard
}

type pipeline struct {
	raft.AppendPipeline
	unfit   func() error
	durable func() uint64
	full    chan struct{}
}

func (p pipeline) AppendEntries(m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.unfit(); err != nil {
		return nil, err
	}
	f, err := p.AppendPipeline.AppendEntries(bounded(m, p.durable()), answer)
	if err == nil && len(m.Entries) >= maxSent {
		signal(p.full)
	}
	return f, err
}

// bounded caps the commit index of m at its last entry and at the leader's durable index. A
// follower commits its whole log up to that index, but beyond m it may hold stale entries of a
// former leader.
func bounded(m *raft.AppendEntriesRequest, durable uint64) *raft.AppendEntriesRequest {
	last := min(m.PrevLogEntry+uint64(len(m.Entries)), durable)
	if m.LeaderCommitIndex <= last {
		return m
	}
	b := *m
	b.LeaderCommitIndex = last
	return &b
}
