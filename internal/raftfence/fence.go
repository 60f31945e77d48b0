package raftfence

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/hashicorp/raft"
)

// Options configure a Fence.
type Options struct {
	// Node is this member's id. Ids are also the addresses of members.
	Node  string
	Store raft.StableStore
	// Transport carries the survey, so it must send vote requests even while the fence is raised.
	Transport raft.Transport
	// Peers returns the nodes that may be members, regardless of the log. It may be nil.
	Peers func() []string
	// Patience is how long an Unsure member surveys before it trusts its own log; 0 is for ever.
	Patience time.Duration
	// Absent reports whether a node shows no sign of running. An Unsure member with a majority waits
	// only briefly for such nodes. It must not block, and may be nil.
	Absent func(node string) bool
	// Verified answers [Fence.Verified] of other members. It must not block, and may be nil.
	Verified func() bool
	// Flush syncs the log, if Raft sees a follower's entries before they are durable. It may be nil.
	Flush  func() error
	Logger *slog.Logger
}

// Fence guards one member of a Raft group.
type Fence struct {
	opts Options
	raft atomic.Pointer[raft.Raft] // nil before Run

	mu           sync.Mutex // serializes changes of state
	state        atomic.Pointer[record]
	majorityLost atomic.Bool // the last survey found that a majority has lost data
}

// The states of a raised fence, as [Fence.Err] returns them.
var (
	ErrSurveying    = errors.New("this member may have lost data, and waits to hear from the other members")
	ErrCatchingUp   = errors.New("this member is catching up with the other members")
	ErrMajorityLost = errors.New("a majority of the members has lost data")
)

// New loads a member's fence from its store.
func New(o Options) (*Fence, error) {
	r, err := load(o.Store)
	if err != nil {
		return nil, err
	}
	if o.Absent == nil {
		o.Absent = func(string) bool { return false }
	}
	f := &Fence{opts: o}
	f.state.Store(&r)
	return f, nil
}

// Raised reports whether the member may lack entries that it has acknowledged.
func (f *Fence) Raised() bool { return f.state.Load().raised() }

// Err returns what a raised fence waits for, and nil if it is down.
func (f *Fence) Err() error {
	switch r := f.state.Load(); {
	case !r.raised():
		return nil
	case f.majorityLost.Load():
		return ErrMajorityLost
	case r.surveying():
		return ErrSurveying
	}
	return ErrCatchingUp
}

func (f *Fence) change(to func(*record)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, err := update(f.opts.Store, to)
	if err == nil {
		f.state.Store(&r)
	}
	return err
}

// Pledge durably records the last log entry, so that the caller may delete the log. Run must have
// returned and Raft must be shut down. The term and the vote must stay in the store.
func (f *Fence) Pledge() error {
	end := endOf(f.raft.Load())
	return f.change(func(r *record) { r.Pledged = later(r.Pledged, end) })
}

// Distrust durably raises the fence of a running member that turns out to be Stale. The owner must
// call Run again if that has returned.
func (f *Fence) Distrust() error {
	return f.change(func(r *record) { r.Cause, r.Surveyed = max(r.Cause, Stale), false })
}

// Stale reports whether the fence is raised for a member that is whole, but an older copy.
func (f *Fence) Stale() bool { return f.state.Load().Cause == Stale }

var header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// Admit reports whether Raft may see an incoming message. If not, Admit has answered it. It may
// replace the command.
func (f *Fence) Admit(m *raft.RPC) bool {
	if c, ok := m.Command.(*raft.RequestVoteRequest); ok && c.Term == 0 {
		m.Respond(f.answer(string(c.Addr)))
		return false
	}
	state := f.state.Load()
	answer, err := state.refuse(m.Command)
	if answer == nil && err == nil && state.raised() {
		answer = f.admitCandidate(m)
	}
	if answer == nil && err == nil {
		return true
	}
	if m.Reader != nil {
		_, _ = io.Copy(io.Discard, m.Reader) // a snapshot's sender reads no response until then
	}
	m.Respond(answer, err)
	return false
}

// admitCandidate lets a fenced member vote for a candidate that is missing from the outdated
// configuration in its log. It returns a response, or nil to let Raft respond.
func (f *Fence) admitCandidate(m *raft.RPC) any {
	switch c := m.Command.(type) {
	case *raft.RequestVoteRequest:
		nameless := *c
		nameless.ID, m.Command = nil, &nameless // Raft records the vote by the address
	case *raft.RequestPreVoteRequest:
		if r := f.raft.Load(); r != nil && leaderless(r) && c.Term >= r.CurrentTerm() {
			return &raft.RequestPreVoteResponse{RPCHeader: header, Term: c.Term, Granted: true}
		}
	}
	return nil
}

func leaderless(r *raft.Raft) bool {
	_, leader := r.LeaderWithID()
	return leader == ""
}

// refuse returns the answer to a message that Raft must not see, and nil, nil for any other.
func (r *record) refuse(command any) (any, error) {
	if r.surveying() {
		return nil, ErrSurveying
	}
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		if c.Term < r.Term {
			return &raft.AppendEntriesResponse{RPCHeader: header, Term: r.Term}, nil
		}
	case *raft.InstallSnapshotRequest:
		if c.Term < r.Term {
			return &raft.InstallSnapshotResponse{RPCHeader: header, Term: r.Term}, nil
		}
	case *raft.RequestVoteRequest:
		if c.Term <= r.Term || (position{c.LastLogTerm, c.LastLogIndex}).before(r.owed()) {
			return &raft.RequestVoteResponse{RPCHeader: header, Term: r.Term}, nil
		}
	case *raft.RequestPreVoteRequest:
		if (position{c.LastLogTerm, c.LastLogIndex}).before(r.owed()) {
			return &raft.RequestPreVoteResponse{RPCHeader: header, Term: r.Term}, nil
		}
	case *raft.TimeoutNowRequest:
		if r.raised() {
			return nil, ErrCatchingUp
		}
	}
	return nil, nil
}

// pollEvery is the interval between surveys, and between checks of the last log entry.
const pollEvery = 100 * time.Millisecond

// Inbox passes messages to a member's Raft, past [Fence.Admit]. *raftpulse.Transport implements it.
type Inbox interface {
	Inject(command any, cancel <-chan struct{}) <-chan raft.RPCResponse
}

// Run attaches the fence to r, and performs the survey and the catch-up. It returns once the fence
// is lowered or stop is closed. A request in flight may outlive it until the transport is closed.
func (f *Fence) Run(r *raft.Raft, inbox Inbox, stop <-chan struct{}) {
	f.raft.Store(r)
	for began := time.Now(); f.Raised(); {
		if err := f.step(r, began, stop); err != nil {
			f.opts.Logger.Error("the repair of a member cannot go on, restart the node", "error", err)
			return
		}
		if !tasks.SleepUnless(stop, pollEvery) {
			return
		}
	}
	// The member has no vote up to the surveyed term. If no leader has told Raft of that term, each term
	// on the way there would cost an election timeout, and no other member may have a log that can win.
	// A vote request of that term sets it, and is not granted.
	if term := f.state.Load().Term; r.CurrentTerm() < term {
		inbox.Inject(&raft.RequestVoteRequest{RPCHeader: header, Term: term}, stop)
	}
}

func (f *Fence) step(r *raft.Raft, began time.Time, stop <-chan struct{}) error {
	// The floor may be an uncommitted entry of a member that has failed since, so the survey is
	// repeated as long as there is no leader to catch up with.
	if s := f.state.Load(); s.surveying() || s.Cause != 0 && leaderless(r) {
		if err := f.settle(r, time.Since(began), stop); err != nil {
			return err
		}
	} else {
		f.majorityLost.Store(false)
	}
	if s := f.state.Load(); s.surveying() || endOf(r).before(s.owed()) {
		return nil
	}
	if f.opts.Flush != nil && f.opts.Flush() != nil {
		return nil // the next step tries again
	}
	f.opts.Logger.Info("this member has all that it has acknowledged, and may lead again")
	return f.change(func(s *record) {
		if !s.surveying() { // else Distrust has intervened
			*s = record{Term: s.Term}
		}
	})
}

// settle runs a survey, and stores the result if it is conclusive or the member has waited enough.
func (f *Fence) settle(r *raft.Raft, waited time.Duration, stop <-chan struct{}) error {
	var peers []string
	if f.opts.Peers != nil {
		peers = f.opts.Peers()
	}
	reports := f.survey(r, peers, stop)
	term, floor, err := bounds(f.opts.Node, peers, reports)
	if lost := errors.Is(err, ErrMajorityLost); !f.majorityLost.Swap(lost) && lost {
		f.opts.Logger.Error("a majority of the members has lost data, so the group waits for an operator")
	}
	if err != nil && !f.waitedEnough(waited, peers, reports, floor) {
		return nil
	}
	if s := f.state.Load(); s.Surveyed && s.Floor == floor {
		return nil
	}
	if err != nil {
		f.opts.Logger.Warn("not all members have answered since the power cut, going on with the logs of those that have")
	}
	return f.change(func(s *record) {
		if !s.Surveyed { // the member remembers its votes since then
			s.Surveyed, s.Term = true, term
		}
		s.Floor = floor
	})
}
