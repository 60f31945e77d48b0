package raftfence

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Options make a Fence.
type Options struct {
	// Node is this member's id. Ids are also the addresses of members.
	Node  string
	Store raft.StableStore
	// Transport carries the survey. It must not be one that refuses to send vote requests.
	Transport raft.Transport
	// Peers returns the nodes that may be members, whatever the log says. It may be nil.
	Peers func() []string
	// Patience is how long an Unsure member surveys before it trusts its own log; 0 is for ever.
	Patience time.Duration
	// Verified answers [Fence.Verified] of other members. It must not block, and may be nil.
	Verified func() bool
	Logger   *slog.Logger
}

// Fence guards one member of a Raft group.
type Fence struct {
	opts Options
	raft atomic.Pointer[raft.Raft] // nil before Run

	mu       sync.Mutex // serializes changes of state
	state    atomic.Pointer[record]
	hopeless atomic.Bool // the last survey found that a majority has lost data
}

// The states of a raised fence, as [Fence.Err] returns them.
var (
	ErrSurveying    = errors.New("this member may have lost data, and waits to hear from the other members")
	ErrCatchingUp   = errors.New("this member is catching up with the other members")
	ErrMajorityLost = errors.New("a majority of the members has lost data")
)

// New returns the fence of a member, in the state that its store has.
func New(o Options) (*Fence, error) {
	r, err := load(o.Store)
	if err != nil {
		return nil, err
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
	case f.hopeless.Load():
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

// Pledge durably notes where the log ends, so that the caller may delete it. Run has returned, Raft
// is shut down, and the term and the vote stay in the store.
func (f *Fence) Pledge() error {
	end := endOf(f.raft.Load())
	return f.change(func(r *record) { r.Pledged = later(r.Pledged, end) })
}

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
		answer = f.welcome(m)
	}
	if answer == nil && err == nil {
		return true
	}
	if m.Reader != nil {
		_, _ = io.Copy(io.Discard, m.Reader) // the sender of a snapshot reads the answer only after that
	}
	m.Respond(answer, err)
	return false
}

// welcome lets a fenced member vote for a candidate that Raft would not know, because what is left
// of the log has an old configuration. It returns an answer, or nil if Raft is to give one.
func (f *Fence) welcome(m *raft.RPC) any {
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

// Stable returns the store for Raft. It keeps a fenced member from voting for itself, which takes no
// message: a part of its log may name it as the only voter.
func (f *Fence) Stable() raft.StableStore { return stable{f.opts.Store, f} }

type stable struct {
	raft.StableStore
	fence *Fence
}

var errNoVote = errors.New("this member has no vote in this term")

// SetUint64 implements raft.StableStore. Raft stores the term of a vote first, and gives up the vote
// if that fails. Only a vote for itself is stored in the candidate state.
func (s stable) SetUint64(key []byte, n uint64) error {
	if string(key) == "LastVoteTerm" {
		state, r := s.fence.state.Load(), s.fence.raft.Load()
		if n <= state.Term || state.raised() && (r == nil || r.State() == raft.Candidate) {
			return errNoVote
		}
	}
	return s.StableStore.SetUint64(key, n)
}

// pollEvery is the pause between two surveys, and between two looks at the end of the log.
const pollEvery = 100 * time.Millisecond

// Run has the fence answer surveys for r. It returns once the fence is down or stop is closed. A
// question in flight outlives it until the transport is closed.
func (f *Fence) Run(r *raft.Raft, stop <-chan struct{}) {
	f.raft.Store(r)
	for began := time.Now(); f.Raised(); {
		if err := f.step(r, began, stop); err != nil {
			f.opts.Logger.Error("the repair of a member cannot go on, restart the node", "error", err)
			return
		}
		select {
		case <-time.After(pollEvery):
		case <-stop:
			return
		}
	}
}

func (f *Fence) step(r *raft.Raft, began time.Time, stop <-chan struct{}) error {
	// The floor may be an uncommitted entry of a member that has failed since, so the survey is
	// repeated as long as there is no leader to catch up with.
	if s := f.state.Load(); s.surveying() || s.Cause != 0 && leaderless(r) {
		impatient := s.Cause == Unsure && f.opts.Patience > 0 && time.Since(began) >= f.opts.Patience
		if err := f.settle(r, impatient, stop); err != nil {
			return err
		}
	} else {
		f.hopeless.Store(false)
	}
	if s := f.state.Load(); s.surveying() || endOf(r).before(s.owed()) {
		return nil
	}
	f.opts.Logger.Info("this member has all that it has acknowledged, and may lead again")
	return f.change(func(s *record) { *s = record{Term: s.Term} })
}

// settle makes a survey, and stores its result if that is conclusive or the member is impatient.
func (f *Fence) settle(r *raft.Raft, impatient bool, stop <-chan struct{}) error {
	var peers []string
	if f.opts.Peers != nil {
		peers = f.opts.Peers()
	}
	term, floor, err := bounds(f.opts.Node, peers, f.survey(r, peers, stop))
	if lost := errors.Is(err, ErrMajorityLost); !f.hopeless.Swap(lost) && lost {
		f.opts.Logger.Error("a majority of the members has lost data, so the group waits for an operator")
	}
	if s := f.state.Load(); err != nil && !impatient || s.Surveyed && s.Floor == floor {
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
