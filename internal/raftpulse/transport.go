package raftpulse

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Transport wraps a member's Raft transport. It installs [Guard], and lets the owner filter
// incoming messages, inject local ones, and keep the member from campaigning. It also keeps Raft's
// backoff short while another member is away (outage.go), withholds a member's removal until it is
// committed (removal.go), and repeats the failed vote requests of a group's first election.
type Transport struct {
	raft.Transport
	admit func(*raft.RPC) bool
	unfit func() error

	member     atomic.Pointer[raft.Raft] // nil until Start
	inbox      chan raft.RPC             // consumed by Raft; unbuffered, as Guard requires
	stop       chan struct{}
	passing    tasks.Mutex // makes Raft see messages in the order of their admission
	forwarding sync.WaitGroup
	close      sync.Once
	outages    outages
}

// NewTransport wraps inner, which it closes in Close.
//
// admit is called, possibly concurrently, for every incoming message, and may replace its command.
// If it returns false it must have responded, and Raft does not see the message. While unfit
// returns an error, outgoing vote and pre-vote requests fail with it.
func NewTransport(inner raft.Transport, admit func(*raft.RPC) bool, unfit func() error) *Transport {
	t := &Transport{Transport: inner, admit: admit, unfit: unfit, inbox: make(chan raft.RPC), stop: make(chan struct{})}
	t.outages.byMember = map[raft.ServerID]*outage{}
	if direct, ok := inner.(interface{ SetAppendHandler(func(raft.RPC)) }); ok {
		direct.SetAppendHandler(t.pass)
	}
	t.forwarding.Go(t.forward)
	return t
}

func (t *Transport) forward() {
	for {
		select {
		case rpc := <-t.Transport.Consumer():
			t.pass(rpc)
		case <-t.stop:
			return
		}
	}
}

// pass gives Raft an incoming message, unless it is refused or the transport is closed.
func (t *Transport) pass(rpc raft.RPC) {
	t.passing.Lock()
	defer t.passing.Unlock()
	if !tasks.Closed(t.stop) && t.admit(&rpc) {
		t.deliver(rpc, t.stop)
	}
}

func (t *Transport) deliver(rpc raft.RPC, cancel <-chan struct{}) bool {
	select {
	case t.inbox <- rpc:
		return true
	case <-cancel:
		return false
	}
}

// Inject passes a command to Raft as if another member had sent it, bypassing admit. It blocks
// until Raft takes the command, and returns the channel for the response, or nil if cancel is
// closed first.
func (t *Transport) Inject(command any, cancel <-chan struct{}) <-chan raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	if !t.deliver(raft.RPC{Command: command, RespChan: response}, cancel) {
		return nil
	}
	return response
}

// Start sets the Raft instance that uses the transport.
func (t *Transport) Start(r *raft.Raft) { t.member.Store(r) }

// Members returns the latest Raft configuration, which must not be modified, or nil before Start.
func (t *Transport) Members() []raft.Server {
	if r := t.member.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// Closed returns a channel that Close closes.
func (t *Transport) Closed() <-chan struct{} { return t.stop }

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.inbox }

// SetHeartbeatHandler implements raft.Transport.
func (t *Transport) SetHeartbeatHandler(fastPath func(raft.RPC)) {
	guarded := Guard(fastPath, &t.member, t.inbox, t.stop)
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if t.admit(&rpc) {
			guarded(rpc)
		}
	})
}

// firstVotePause separates the requests to one voter in the first election of a group.
const firstVotePause = 50 * time.Millisecond

// RequestVote implements raft.Transport. In a group that has never had a leader it repeats a failed
// request, because the voter may be about to open. Raft would ask again only after its election timeout.
func (t *Transport) RequestVote(id raft.ServerID, to raft.ServerAddress, m *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	for began := time.Now(); ; {
		if err := t.unfit(); err != nil {
			return err
		}
		err := t.Transport.RequestVote(id, to, m, response)
		if err == nil || m.LastLogIndex != 1 || !tasks.SleepUnless(t.stop, firstVotePause) || !t.stands(m.Term, began) {
			return err
		}
	}
}

// stands reports whether this member is still a candidate in an election of term that has not timed out.
func (t *Transport) stands(term uint64, began time.Time) bool {
	r := t.member.Load()
	return r != nil && r.State() == raft.Candidate && r.CurrentTerm() == term && time.Since(began) < r.ReloadableConfig().ElectionTimeout
}

// CanPreVote reports whether the wrapped transport supports pre-votes. If not, the owner must set
// raft.Config.PreVoteDisabled.
func (t *Transport) CanPreVote() bool {
	_, ok := t.Transport.(raft.WithPreVote)
	return ok
}

// RequestPreVote implements raft.WithPreVote. It requires CanPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, m *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	if err := t.unfit(); err != nil {
		return err
	}
	return t.Transport.(raft.WithPreVote).RequestPreVote(id, to, m, response)
}

// Close implements raft.WithClose. Further calls return nil.
func (t *Transport) Close() (err error) {
	t.close.Do(func() {
		close(t.stop)
		t.forwarding.Wait()
		t.passing.Lock() // waits for a running admit
		defer t.passing.Unlock()
		err = CloseTransport(t.Transport)
	})
	return err
}

// CloseTransport closes t if it implements raft.WithClose.
func CloseTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
