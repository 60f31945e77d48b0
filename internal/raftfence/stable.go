package raftfence

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/invariant"
)

// Raft's keys. It stores a vote as its term, and then its candidate.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// Stable returns the stable store that Raft must use. It keeps a fenced member from voting for
// itself. A truncated log may name the member as the only voter, and it would then win without
// sending a message.
func (f *Fence) Stable() raft.StableStore {
	s := &stable{StableStore: f.opts.Store, fence: f}
	if f.Raised() || s.number(keyTerm) <= 1 {
		s.report(invariant.Released, keyTerm)
	}
	s.report(invariant.Remembered, keyTerm)
	s.report(invariant.Remembered, keyVoteTerm)
	return s
}

type stable struct {
	raft.StableStore
	fence   *Fence
	writing atomic.Bool
}

var errNoVote = errors.New("this member has no vote in this term")

// SetUint64 implements raft.StableStore. Raft stores the term of a vote first, and gives up the
// vote if that fails. Only a vote for itself is stored in the candidate state.
func (s *stable) SetUint64(key []byte, n uint64) error {
	if string(key) == keyVoteTerm {
		state, r := s.fence.state.Load(), s.fence.raft.Load()
		if n <= state.Term || state.raised() && (r == nil || r.State() == raft.Candidate) {
			return errNoVote
		}
	}
	if s.writing.Swap(true) { // see raftpulse.Guard
		invariant.Broken("a member's term may go back", errors.New("two goroutines store a term at once"))
	}
	defer s.writing.Store(false)
	err := s.StableStore.SetUint64(key, n)
	if err == nil && string(key) == keyTerm {
		s.report(invariant.Promised, keyTerm)
	}
	return err
}

// Set implements raft.StableStore.
func (s *stable) Set(key, value []byte) error {
	err := s.StableStore.Set(key, value)
	if err == nil && string(key) == keyVoteCandidate {
		s.report(invariant.Promised, keyVoteTerm)
	}
	return err
}

func (s *stable) report(step invariant.Step, key string) {
	step.Log(s.fence.opts.Logger, key, s.number(key))
}

func (s *stable) number(key string) uint64 {
	n, _ := s.GetUint64([]byte(key)) // 0 if it was never stored
	return n
}
